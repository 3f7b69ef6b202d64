import { load } from '../../../support/orms/install';
import { LIBRARIES } from './libraries';
import { describeCalls } from './call-matrix';

load('typeorm-transactional').initializeTransactionalContext(); // uses the library's default storage driver, cls-hooked

// Skips the first ORM, which calls.test.ts covers. Tests only `reentry: 'infer'`, because no other mode depends on an ORM's stack traces.
describeCalls((Object.keys(LIBRARIES) as (keyof typeof LIBRARIES)[]).slice(1), ['infer']);
