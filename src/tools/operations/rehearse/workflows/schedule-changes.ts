// Compares the schedules in the new config with those that the config of the running release has stored.
import { formatDuration } from '../../../../core/base/format-duration.js';
import type { Redact } from '../../../../core/outcome/redaction.js';
import type { ConfiguredSchedule } from '../../../../workflow/schedules/schedule-definitions.js';
import { createNextTickFunction, type ScheduleTiming } from '../../../../workflow/schedules/ticks.js';
import { differsGreatly } from '../projection/changed-durations.js';
import { displayText } from '../base/tally.js';
import type { RehearsalFinding } from '../base/types.js';
import { describeMovedTick } from './moved-ticks.js';

/** Enough to even out the gaps of a schedule such as one for working hours. */
const TICKS_COMPARED = 50;

export interface RunningSchedule extends ScheduleTiming {
  readonly workflow: string;
  readonly id: string;
  readonly createdMs: number;
}

export function scheduleChangeFindings(
  running: readonly RunningSchedule[],
  configured: readonly ConfiguredSchedule[],
  nowMs: number,
  redact: Redact | undefined,
): RehearsalFinding[] {
  const shown = (id: string): string => JSON.stringify(displayText(id, redact));
  const isSame = ({ workflow, id }: RunningSchedule, other: ConfiguredSchedule): boolean =>
    other.workflow === workflow && other.key.id === id;
  const added = configured.filter((each) => !running.some((before) => isSame(before, each)));
  return running.flatMap((before) => {
    const after = configured.find((each) => isSame(before, each));
    const warning = (text: string, fix: string): RehearsalFinding => ({
      check: 'versions',
      status: 'warning',
      message: `schedule ${shown(before.id)} of workflow ${JSON.stringify(before.workflow)} ${text}`,
      fix,
      identity: [before.workflow, before.id, fix, after?.options.cron, after?.options.everyMs],
    });
    if (after !== undefined) {
      const beforeMs = averageGapOf(before, nowMs);
      const afterMs = averageGapOf(after.options, nowMs);
      if (beforeMs === undefined || afterMs === undefined || !differsGreatly(beforeMs, afterMs)) {
        const moved = describeMovedTick(before, after.options, nowMs);
        return moved === undefined ? [] : warning(moved, 'deploy outside that time, unless this is harmless');
      }
      return warning(
        `would tick about every ${formatDuration(afterMs)} instead of every ${formatDuration(beforeMs)}`,
        'check "cron" or "everyMs"; the first of six cron fields is the second',
      );
    }
    const successor = added.find(({ workflow }) => workflow === before.workflow);
    if (successor === undefined) {
      return warning(
        'is no longer in the config, so it would stop',
        'keep it in "workflows.schedules" if it is needed',
      );
    }
    return warning(
      `would be replaced by ${shown(successor.key.id)}, and both would tick during the rollout`,
      'keep the id; with a new one, a rollback can also repeat a tick',
    );
  });
}

/** Returns undefined if no tick follows the next one. */
function averageGapOf(timing: ScheduleTiming, nowMs: number): number | undefined {
  const next = createNextTickFunction(timing);
  const ticks: number[] = [];
  for (let tickMs = next(nowMs); tickMs !== undefined && ticks.length < TICKS_COMPARED; tickMs = next(tickMs)) {
    ticks.push(tickMs);
  }
  return ticks.length < 2 ? undefined : Math.round((Math.max(...ticks) - Math.min(...ticks)) / (ticks.length - 1));
}
