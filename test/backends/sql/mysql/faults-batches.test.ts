import { describeFaultsWithBatches } from '../../../support/faults/suite';

describeFaultsWithBatches('mysql-lease');
