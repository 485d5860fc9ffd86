// Completes a replacement whose caller stopped halfway.
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import type { Controller } from '../../storage/internal/controller-record.js';
import { workflowOfRecord } from '../../storage/internal/record-kinds.js';
import {
  findUnfinishedReplacement,
  type NextRunCommand,
  type NextRunState,
} from '../../storage/internal/waiting-starts.js';
import { storeEvent } from '../event-intake.js';
import { idReuseOf } from './id-reuse.js';
import type { IntakeDependencies } from '../intake-dependencies.js';
import { restartIfSignalsUnread } from './next-run.js';

export function createNextRunController(
  controller: WorkflowKey,
  deps: IntakeDependencies,
): Controller<NextRunState, NextRunCommand> {
  const key = { name: workflowOfRecord(controller), id: controller.id };
  return async (_, commands) => {
    await completeReplacement(key, commands, deps);
    await beginRunLeftWaiting(key, deps);
    return { state: {}, nextRunAt: undefined };
  };
}

async function completeReplacement(
  key: WorkflowKey,
  commands: readonly NextRunCommand[],
  deps: IntakeDependencies,
): Promise<void> {
  const latest = findUnfinishedReplacement(commands);
  if (latest === undefined) return;
  const result = await storeEvent(key.name, latest.event, latest.context, deps);
  if (result.kind === 'invalid') {
    deps.logger.error('workflow could not be replaced', { workflow: key.name, id: key.id, error: result.error });
  } else deps.dispatch(key, false);
}

/** Release 1.1.0 ends a stopped run without beginning the next one. */
async function beginRunLeftWaiting(key: WorkflowKey, deps: IntakeDependencies): Promise<void> {
  const snapshot = await deps.records.runs.read(key);
  if (snapshot === undefined || !hasEnded(snapshot.record.status)) return;
  const policy = idReuseOf(snapshot, deps.versions(key.name));
  if (await restartIfSignalsUnread(snapshot, policy, undefined, deps)) deps.dispatch(key, false);
}
