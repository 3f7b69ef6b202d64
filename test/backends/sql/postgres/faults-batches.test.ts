import { describeFaultsWithBatches } from '../../../support/faults/suite';

describeFaultsWithBatches('postgres-lease');
