// Splits a check that repeats for each release between the gate and the weekly `middle-releases` campaign.
export const MIDDLE_RELEASES_VARIABLE = 'PULSEWORK_MIDDLE_RELEASES';

/**
 * Returns the first and the last case, or all others in the campaign. List the calling file in
 * `test/campaign/middle-releases/checks.ts`, and put the release's commit in each title.
 * @param cases one for each release, oldest first
 */
export function releasesToCheck<Case>(cases: readonly Case[]): readonly Case[] {
  const wantsMiddle = process.env[MIDDLE_RELEASES_VARIABLE] === '1';
  const isMiddle = (index: number): boolean => index > 0 && index < cases.length - 1;
  return cases.filter((_, index) => isMiddle(index) === wantsMiddle);
}
