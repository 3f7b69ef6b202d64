// How long the stores of the conformance tests may take to answer, by what their cases wait for.

/** All must be answered, however busy the machine is. */
export const PATIENT = '60s';
/** Answered at first, then cut off: cases wait for this time to pass, and for no more than ten ttls. */
export const CUTTABLE = '20s';
/** Never answered: cases wait for just this time to pass. */
export const UNREACHABLE = '2s';
