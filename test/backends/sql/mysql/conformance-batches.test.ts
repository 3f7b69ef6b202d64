import { describeConformanceWithBatches } from '../batches/conformance';
import { MARIADB } from '../harness';

describeConformanceWithBatches(MARIADB);
