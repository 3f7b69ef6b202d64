import { load } from '../../../support/orms/install';
import { describeCalls } from './call-matrix';

load('typeorm-transactional').initializeTransactionalContext({ storageDriver: 'ASYNC_LOCAL_STORAGE' });

describeCalls(['typeorm-transactional'], ['transactions']);
