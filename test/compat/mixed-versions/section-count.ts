/** How many a process does on each store. */
export const SECTIONS = 20;
