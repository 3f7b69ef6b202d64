import { describeFaults } from '../../support/faults/suite';

describeFaults('mongodb');
