// Finds the commands of a finished run whose scope was rolled back. The journal does not record scopes, so this replays it.
import { normalizeResolver, type HandlerResolver } from '../../handlers/plan/handler-resolver.js';
import { consoleLogger } from '../../system/console-logger.js';
import { systemGlobalGuard } from '../../system/determinism/global-guard.js';
import { waitForRealEventLoopTurn } from '../../system/real-event-loop.js';
import { createCallJudges } from '../../workflow/define/determinism.js';
import { instantiateWorkflows, type UninstantiatedWorkflow } from '../../workflow/define/workflow-plans.js';
import type { CancellationScope } from '../../workflow/execution/cancellation-scope.js';
import { replaySnapshot } from '../../workflow/worker/dry-replay.js';
import type { RecordedRun } from './recorded-runs.js';

/** The name of the failed scope by command number. */
export type FailedScopes = ReadonlyMap<number, string>;

/** Leaves out the runs that have not completed or continued, because all their work is rolled back or still open. */
export async function findFailedScopes(
  runs: readonly RecordedRun[],
  definitions: readonly UninstantiatedWorkflow[],
  resolve: HandlerResolver | undefined,
): Promise<ReadonlyMap<RecordedRun, FailedScopes>> {
  const found = new Map<RecordedRun, FailedScopes>();
  const finished = runs.filter(({ status }) => status === 'completed' || status === 'continued');
  if (finished.length === 0) return found;
  const deps = {
    yieldToEventLoop: waitForRealEventLoopTurn,
    promiseScope: systemGlobalGuard.createPromiseScope,
    logger: consoleLogger({ level: 'silent' }),
  };
  // The code must see the time of its run, which has passed the guard already.
  const instances = await instantiateWorkflows(definitions, normalizeResolver(resolve), createCallJudges('warn'));
  const uninstallGuard = systemGlobalGuard.install();
  try {
    for (const run of finished) {
      const { record, journal } = run;
      const workflow = instances.workflows.find(
        ({ name, options }) => name === record.name && options.version === record.version,
      );
      if (workflow === undefined) continue;
      const { execution } = await replaySnapshot(workflow, { record, journal, inbox: [] }, deps, record.runStartedMs);
      const scopes = new Map<number, string>();
      for (const { at, scope } of execution.commands) {
        const failed = findFailedScope(scope);
        if (failed !== undefined) scopes.set(at, failed.name);
      }
      found.set(run, scopes);
    }
  } finally {
    uninstallGuard();
    await instances.close();
  }
  return found;
}

function findFailedScope(scope: CancellationScope | undefined): CancellationScope | undefined {
  if (scope === undefined) return undefined;
  return scope.phase === 'failing' || scope.phase === 'failed' ? scope : findFailedScope(scope.parent);
}
