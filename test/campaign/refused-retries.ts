// Campaigns retry without a dry run, so a refusal is a valid outcome.

/** @returns false if the retry or fork is refused for standing work, or for the cancellation of a stuck run */
export function isAccepted(rerun: Promise<unknown>): Promise<boolean> {
  return rerun.then(
    () => true,
    (error: unknown) => {
      if (!/has work that may still stand|a retry would revive it/.test(String(error))) throw error;
      return false;
    },
  );
}
