// Tells the engine whether concurrent starts are faster than consecutive ones.

/**
 * The concurrent starts of these stores share a commit, and so do the concurrent events of one workflow. Both keep their
 * order. A wrapper around a store is not in this set, because it may serve one call at a time.
 */
export const storesThatShareStarts: WeakSet<object> = new WeakSet();

/** Starts within these bounds fit one statement. */
export const MAX_SHARED_STARTS = 32;
export const MAX_SHARED_START_BYTES: number = 16 * 1024;
