// The control: a second process with the baseline's application. Its ratio to the baseline shows the noise of the measurement.
export { create } from './no-lock.mjs';
