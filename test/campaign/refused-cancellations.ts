// Campaigns cancel at random moments, so a run may have timed out and be cleaning up.

/** Rethrows every error but the refusal to cancel such a run. */
export function ignoreRefusalAfterTimeout(error: unknown): void {
  if (!String(error).includes('was not cancelled, because it has timed out')) throw error;
}
