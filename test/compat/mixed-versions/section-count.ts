/** The number of critical sections that each process runs on each store. */
export const SECTIONS = 20;
