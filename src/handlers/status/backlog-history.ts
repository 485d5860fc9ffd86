// Remembers a handler's backlog for a minute, so that a single report shows its trend.
import { seconds } from '../../core/base/options.js';
import type { BacklogPoint } from './report-types.js';

/** Further apart than the transport's readings, so that two points never repeat one reading. */
const REPORTED_AGES_MS = [seconds(60), seconds(40), seconds(20)];
const RETENTION_MS = seconds(70);
const MIN_SPACING_MS = seconds(1);

export class BacklogHistory {
  #readings: { readonly atMs: number; readonly entries: number }[] = [];

  /** Records a reading. @returns the points to report, which end with this reading */
  add(entries: number | undefined, nowMs: number): BacklogPoint[] | undefined {
    if (entries === undefined) return undefined;
    const readings = (this.#readings = this.#readings.filter(({ atMs }) => nowMs - atMs <= RETENTION_MS));
    const earlier = new Set(
      REPORTED_AGES_MS.flatMap((ageMs) => readings.findLast(({ atMs }) => nowMs - atMs >= ageMs) ?? readings[0] ?? []),
    );
    const latest = { atMs: nowMs, entries };
    if (nowMs - (readings.at(-1)?.atMs ?? -Infinity) >= MIN_SPACING_MS) readings.push(latest);
    return [...earlier, latest].map((each) => ({ ageMs: Math.round(nowMs - each.atMs), entries: each.entries }));
  }
}
