import { load } from '../../../support/orms/install';
import { LIBRARIES } from './libraries';
import { describeCalls } from './call-matrix';

load('typeorm-transactional').initializeTransactionalContext(); // as in its README, which means cls-hooked

// calls.test.ts covers the first ORM. Only `reentry: 'infer'` depends on how an ORM appears in stack traces.
describeCalls((Object.keys(LIBRARIES) as (keyof typeof LIBRARIES)[]).slice(1), ['infer']);
