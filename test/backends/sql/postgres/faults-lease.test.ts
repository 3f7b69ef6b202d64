import { describeFaults } from '../../../support/faults/suite';

describeFaults('postgres-lease');
