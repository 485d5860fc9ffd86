// Notes in a step's heartbeat how many chunks the step had written, so that the next attempt can keep them.
import type { StreamCheckpoint } from '../../../core/formats/workflow-journal.js';
import type { RunningStep } from '../../define/step-options.js';
import type { StepCommand } from '../../execution/commands/step.js';
import type { StepHeartbeats } from '../commands/step-heartbeats.js';

/**
 * Watches one attempt. A step that reports progress without reading it starts over, so it gets no checkpoint.
 * @param start the chunks with which the attempt begins
 * @returns the function to call for each chunk
 */
export function recordCheckpoints(
  context: RunningStep,
  command: StepCommand,
  heartbeats: StepHeartbeats,
  start: StreamCheckpoint,
): () => void {
  const { progress, attempt } = context;
  const sendHeartbeat = context.heartbeat.bind(context);
  let { count } = start;
  let hasReadProgress = false;
  const readProgress = (): unknown => {
    hasReadProgress = true;
    return progress;
  };
  const heartbeat = (given?: unknown): void => {
    const before = heartbeats.get(command);
    sendHeartbeat(given);
    // The heartbeat of an abandoned attempt changes nothing.
    if (heartbeats.get(command) === before) return;
    const reached = hasReadProgress && count > 0 ? { resetBy: start.resetBy, count, isLatestIn: attempt } : undefined;
    heartbeats.setCheckpoint(command, given === undefined ? before?.checkpoint : reached);
  };
  Object.defineProperties(context, { progress: { get: readProgress }, heartbeat: { value: heartbeat } });
  return () => {
    count += 1;
    const checkpoint = heartbeats.get(command)?.checkpoint;
    if (checkpoint?.isLatestIn !== undefined) {
      heartbeats.setCheckpoint(command, { ...checkpoint, isLatestIn: undefined });
    }
  };
}
