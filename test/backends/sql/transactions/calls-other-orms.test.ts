import { load } from '../../../support/orms/install';
import { LIBRARIES } from './libraries';
import { describeCalls } from './call-matrix';

load('typeorm-transactional').initializeTransactionalContext(); // as its README does, so with cls-hooked

// calls.test.ts has the first ORM. Only the inference depends on what an ORM shows in stack traces.
describeCalls((Object.keys(LIBRARIES) as (keyof typeof LIBRARIES)[]).slice(1), ['infer']);
