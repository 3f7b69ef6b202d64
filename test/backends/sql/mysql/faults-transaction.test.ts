import { describeFaults } from '../../../support/faults/suite';

describeFaults('mysql-transaction');
