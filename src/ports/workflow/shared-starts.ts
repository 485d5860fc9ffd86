// The size of a group of starts, for a store with the trait `sharesStarts`.

/** Starts within these bounds fit one statement. */
export const MAX_SHARED_STARTS = 32;
export const MAX_SHARED_START_BYTES: number = 16 * 1024;
