// Campaigns retry without a dry run, so a refusal is a valid outcome.

/** @returns false if the retry or fork is refused for standing work */
export function isAccepted(rerun: Promise<unknown>): Promise<boolean> {
  return rerun.then(
    () => true,
    (error: unknown) => {
      if (!String(error).includes('has work that may still stand')) throw error;
      return false;
    },
  );
}
