import { describeCalls } from './call-matrix';

// Runs every lock configuration and both databases with a single ORM. `npm run test:node24` also runs this file.
describeCalls(['@nestjs-cls/transactional'], ['leases', 'transactions'], { isComplete: true });
