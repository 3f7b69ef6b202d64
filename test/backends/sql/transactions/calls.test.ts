import { describeCalls } from './call-matrix';

// `npm test` and `npm run test:node24` run this file, so it has one ORM but every rule, both databases and the slow cells.
describeCalls(['@nestjs-cls/transactional'], ['leases', 'infer', 'explicit'], { isComplete: true });
