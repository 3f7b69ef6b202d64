import { describeConformanceWithBatches } from '../batches/conformance';
import { POSTGRES } from '../harness';

describeConformanceWithBatches(POSTGRES);
