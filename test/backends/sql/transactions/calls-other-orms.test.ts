import { load } from '../../../support/orms/install';
import { LIBRARIES } from './libraries';
import { describeCalls } from './call-matrix';

load('typeorm-transactional').initializeTransactionalContext(); // uses the library's default storage driver, cls-hooked

// Skips the first ORM, which calls.test.ts covers.
describeCalls((Object.keys(LIBRARIES) as (keyof typeof LIBRARIES)[]).slice(1), ['transactions']);
