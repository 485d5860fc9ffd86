// Measures the capacity of a fleet, and its recovery from one fault under steady arrivals.
import { scattered } from '../../support/seeded.js';
import type { Cell } from './cells.js';
import { LoadedFleet, type FleetOptions } from './loaded-fleet.js';

const SATURATING_ITEMS_PER_WORKER = 250;
/** The warm-up lasts a number of samples, so that it shrinks with the latencies. */
const ROUND_TRIPS_PER_SAMPLE = 10;
const WARM_UP_SAMPLES = 25;
/** In one lap, a saturated fleet finishes as many items as it has open. */
const CAPACITY_LAPS = 2;
const NORMAL_BACKLOG_FACTOR = 1.5;
const CALM_SECONDS = 20;
/** A collapse can begin with a timeout, 30 s after the fault. */
const MIN_WATCH_SECONDS = 40;
const MAX_WATCH_SECONDS = 900;
/** A fleet that finishes less than half of its arrivals for this long has collapsed. */
const COLLAPSE_SECONDS = 120;

export type Conditions = Omit<FleetOptions, 'setUp' | 'workers'>;

export interface Recovery {
  /** `draining` means that the backlog was still shrinking when the watch ended. */
  readonly verdict: 'recovered' | 'draining' | 'collapsed';
  /** From the end of the fault until the backlog was normal, or until the watch ended. */
  readonly seconds: number;
  /** The time in which the spare capacity could bring the backlog back to its earlier peak. */
  readonly idealSeconds: number;
  readonly backlog: number;
  readonly extraRuns: number;
  readonly deadLetters: number;
  readonly warnings: readonly string[];
}

/**
 * Items finish in waves, which a fixed window would cut, so this times whole laps.
 * @returns the items per second
 */
export function measureCapacity({ setUp, workers }: Cell, conditions: Conditions): Promise<number> {
  const fleet = new LoadedFleet({ ...conditions, setUp: setUp.rightSized ?? setUp, workers });
  const sampleMs = ROUND_TRIPS_PER_SAMPLE * fleet.scale;
  return fleet.run(async () => {
    const open = SATURATING_ITEMS_PER_WORKER * workers;
    const span = CAPACITY_LAPS * open;
    const endsMs: number[] = [];
    let finished = 0;
    for (let sample = 1; endsMs.length < open + span; sample++) {
      while (fleet.sent < finished + open * Math.min(1, sample / WARM_UP_SAMPLES)) fleet.send();
      await fleet.sleep(sampleMs);
      const count = await fleet.countFinished();
      for (; finished < count; finished++) if (sample > WARM_UP_SAMPLES) endsMs.push(sample * sampleMs);
    }
    const totalMs = endsMs.slice(0, open).reduce((sum, endMs, index) => sum + endsMs[index + span]! - endMs, 0);
    return (1_000 * span) / (totalMs / open);
  });
}

export function measureRecovery(cell: Cell, conditions: Conditions, capacity: number): Promise<Recovery> {
  const fleet = new LoadedFleet({ ...conditions, setUp: cell.setUp, workers: cell.workers });
  const rate = (capacity * cell.percent) / 100;
  const countBacklog = (): Promise<number> => fleet.countFinished().then((finished) => fleet.sent - finished);
  return fleet.run(async () => {
    void keepSending(fleet, rate, scattered(conditions.seed));
    let peak = 0;
    for (let sample = 0; sample < WARM_UP_SAMPLES; sample++) {
      await fleet.sleep(ROUND_TRIPS_PER_SAMPLE * fleet.scale);
      peak = Math.max(peak, await countBacklog());
    }
    await cell.fault(fleet);
    const normal = Math.max(NORMAL_BACKLOG_FACTOR * peak, peak + rate);
    const backlogs = [await countBacklog()];
    for (;;) {
      await fleet.sleep(1_000);
      const backlog = await countBacklog();
      backlogs.push(backlog);
      const result = judge(backlogs, normal, rate);
      if (result === undefined) continue;
      const idealSeconds = Math.round(Math.max(0, backlogs[0]! - peak) / (capacity - rate));
      const { extraRuns, deadLetters, warnings } = fleet;
      return { ...result, idealSeconds, backlog, extraRuns, deadLetters, warnings: [...warnings] };
    }
  });
}

async function keepSending(fleet: LoadedFleet, perSecond: number, random: () => number): Promise<never> {
  let credit = 0;
  for (;;) {
    await fleet.sleep(fleet.scale);
    credit += (perSecond * fleet.surge * fleet.scale) / 1_000;
    for (; credit > 0; credit -= 0.5 + random()) fleet.send();
  }
}

/** @param backlogs one for each second since the fault. @returns undefined while it is too early to tell */
function judge(
  backlogs: readonly number[],
  normal: number,
  rate: number,
): Pick<Recovery, 'verdict' | 'seconds'> | undefined {
  const seconds = backlogs.length - 1;
  const calmSince = backlogs.findLastIndex((backlog) => backlog > normal) + 1;
  if (seconds >= Math.max(MIN_WATCH_SECONDS, calmSince + CALM_SECONDS)) {
    return { verdict: 'recovered', seconds: calmSince };
  }
  const growthIn = (span: number): number => backlogs[seconds]! - (backlogs[seconds - span] ?? Infinity);
  if (growthIn(COLLAPSE_SECONDS) > (rate * COLLAPSE_SECONDS) / 2) return { verdict: 'collapsed', seconds };
  if (seconds < MAX_WATCH_SECONDS) return undefined;
  return { verdict: growthIn(MAX_WATCH_SECONDS / 3) < 0 ? 'draining' : 'collapsed', seconds };
}
