import { load } from '../../mappers/install';
import { describeCalls } from './table';

load('typeorm-transactional').initializeTransactionalContext({ storageDriver: 'ASYNC_LOCAL_STORAGE' });

describeCalls(['typeorm-transactional'], ['infer']);
