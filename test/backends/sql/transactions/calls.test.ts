import { describeCalls } from './call-matrix';

// `npm run test:node24` also runs this file, so it has one ORM but every rule, both databases and the slow cells.
describeCalls(['@nestjs-cls/transactional'], ['leases', 'infer', 'explicit'], { isComplete: true });
