import { describeCalls } from './call-matrix';

// Runs every lock configuration, both databases and the slow cases with a single ORM. `npm run test:node24` also runs this file.
describeCalls(['@nestjs-cls/transactional'], ['leases', 'infer', 'explicit'], { isComplete: true });
