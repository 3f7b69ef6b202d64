import { describeFaults } from './suite';

describeFaults('mongodb');
