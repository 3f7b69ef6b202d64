import { load } from '../../mappers/install';
import { LIBRARIES } from './libraries';
import { describeCalls } from './table';

load('typeorm-transactional').initializeTransactionalContext(); // as its README does, so with cls-hooked

describeCalls((Object.keys(LIBRARIES) as (keyof typeof LIBRARIES)[]).slice(1)); // calls.test.ts has the first
