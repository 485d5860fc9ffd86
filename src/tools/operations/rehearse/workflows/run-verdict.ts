// Decides what a worker of the new release would do with one stored run.
import { OptionChecker } from '../../../../core/base/options.js';
import type { WorkflowSnapshot, WorkflowVersion } from '../../../../ports/workflow/workflow-store.js';
import { normalizeResolver } from '../../../../handlers/plan/handler-resolver.js';
import type { ResolvedRuntimeOptions } from '../../../../handlers/plan/runtime-options.js';
import { systemGlobalGuard } from '../../../../system/determinism/global-guard.js';
import { SystemPromiseScope } from '../../../../system/determinism/promise-scope.js';
import { findMissingRelease } from '../../../../workflow/rollouts/handover.js';
import { isBlockedForCrashes } from '../../../../workflow/storage/runs/crash-counts.js';
import { historyLimitsFor } from '../../../../workflow/storage/runs/history-limits.js';
import { createCallJudges } from '../../../../workflow/define/determinism.js';
import type { RunnableWorkflow } from '../../../../workflow/define/runnable-workflow.js';
import { instantiateWorkflows, readDefinitions } from '../../../../workflow/define/workflow-plans.js';
import type { Execution } from '../../../../workflow/execution/execution.js';
import { validateResult } from '../../../../workflow/worker/leased/workflow-end.js';
import { applyPendingEvents, replaySnapshot } from '../../../../workflow/worker/dry-replay.js';
import type { PulseworkConfig } from '../../config.js';
import { patchUsesOf, type PatchUse } from './patch-usage.js';
import { createReplayer, type ReplayDependencies, type Replayer } from '../base/replayer.js';
import { findInvalidValues } from '../projection/stored-values.js';

export type RunProblemKind =
  | 'blocks'
  | 'stays-blocked'
  | 'unblocks'
  | 'crashed-workers'
  | 'lacks-version'
  | 'lacks-release'
  | 'drops-signal'
  | 'lacks-input-field'
  | 'has-invalid-value'
  | 'unreadable'
  | 'too-large'
  | 'never-ends'
  | 'not-replayed';

export interface RunVerdict {
  readonly problems: readonly { readonly kind: RunProblemKind; readonly cause?: string }[];
  readonly patches?: readonly PatchUse[];
}

export interface RunJudge {
  /** Resolves a class on its first use. @throws the errors of the resolver */
  judge(snapshot: WorkflowSnapshot): Promise<RunVerdict>;
  /** Returns undefined if the release lacks the version. @throws the errors of the resolver */
  replayerOf(version: WorkflowVersion): Promise<Replayer | undefined>;
  close(): void;
}

/** The caller closes the resolver. */
export function createRunJudge(
  workflows: NonNullable<PulseworkConfig['workflows']>,
  { clock, environment }: Pick<ResolvedRuntimeOptions, 'clock' | 'environment'>,
): RunJudge {
  const definitions = readDefinitions(workflows.definitions, true, new OptionChecker());
  const resolver = normalizeResolver(workflows.resolve);
  const judges = createCallJudges(workflows.determinismGuard);
  const runnables = new Map<object, Promise<RunnableWorkflow | undefined>>();
  const workflowFor = ({ name, version }: WorkflowVersion): Promise<RunnableWorkflow | undefined> | undefined => {
    const own = definitions.find((each) => each.name === name && each.options.version === version);
    if (own !== undefined && !runnables.has(own)) {
      runnables.set(
        own,
        instantiateWorkflows([own], resolver, judges).then(({ workflows: [one] }) => one),
      );
    }
    return own && runnables.get(own);
  };
  let nextTurn: Promise<void> | undefined;
  const deps: ReplayDependencies = {
    clock,
    random: environment.random,
    promiseScope: systemGlobalGuard.createPromiseScope,
    historyLimits: historyLimitsFor(environment.heapLimitBytes()),
    names: definitions.map(({ name }) => name),
    // Concurrent replays share each turn, so the promise hooks are installed once for all of them.
    yieldToEventLoop: () =>
      (nextTurn ??= new Promise((resolve) =>
        clock.nextTurn(() => {
          nextTurn = undefined;
          resolve();
        }),
      )),
  };
  // Few replays depend on what created a promise. A workflow that does is replayed again, and from then on with stacks.
  const needsOrigins = new Set<RunnableWorkflow>();
  const judgeQuickly = async (workflow: RunnableWorkflow, snapshot: WorkflowSnapshot): Promise<RunVerdict> => {
    if (!needsOrigins.has(workflow)) {
      const promiseScope = (): SystemPromiseScope =>
        new SystemPromiseScope(() => {
          needsOrigins.add(workflow);
          return 'other';
        });
      const verdict = await judgeRun(workflow, snapshot, { ...deps, promiseScope });
      if (!needsOrigins.has(workflow)) return verdict;
    }
    return judgeRun(workflow, snapshot, deps);
  };
  return {
    close: workflows.determinismGuard === 'off' ? () => undefined : systemGlobalGuard.install(),
    async replayerOf(version) {
      const workflow = await workflowFor(version);
      return workflow && createReplayer(workflow, deps);
    },
    async judge(snapshot) {
      // A termination needs no definition.
      if (snapshot.inbox.some(({ kind }) => kind === 'terminate')) return { problems: [] };
      const workflow = await workflowFor(snapshot.record);
      return workflow === undefined ? { problems: [{ kind: 'lacks-version' }] } : judgeQuickly(workflow, snapshot);
    },
  };
}

async function judgeRun(
  workflow: RunnableWorkflow,
  snapshot: WorkflowSnapshot,
  deps: ReplayDependencies,
): Promise<RunVerdict> {
  const missing = await findMissingRelease(workflow, snapshot, deps);
  if (missing !== undefined) return { problems: [{ kind: 'lacks-release', cause: missing }] };
  const { execution, inbox, absentFields } = await replaySnapshot(workflow, snapshot, deps, deps.clock.now());
  const problems: RunVerdict['problems'][number][] = [];
  const patches = patchUsesOf(execution, snapshot);
  await applyPendingEvents(execution, inbox, deps, ({ item, dropReason }) => {
    if (item.kind === 'signal' && dropReason !== undefined) {
      problems.push({ kind: 'drops-signal', cause: `signal ${JSON.stringify(item.name)}: ${dropReason}` });
    }
  });
  const problem = execution.problem ?? (await findResultProblem(execution));
  const isBlocked = snapshot.record.status === 'blocked';
  if (problem !== undefined) {
    // Only a worker builds the message, which shows whether its value has been corrected.
    const isUnchecked = execution.mistakes.rejectedCommands.length > 0;
    const cause = isUnchecked ? `${problem.message}; a rehearsal does not notice a corrected value` : problem.message;
    return { problems: [{ kind: isBlocked ? 'stays-blocked' : 'blocks', cause }], patches };
  }
  // The code that has crashed the workers may follow a timer, which this replay does not end.
  if (isBlocked) problems.push({ kind: isBlockedForCrashes(snapshot.record) ? 'crashed-workers' : 'unblocks' });
  for (const cause of await findInvalidValues(execution, snapshot)) problems.push({ kind: 'has-invalid-value', cause });
  for (const path of absentFields) problems.push({ kind: 'lacks-input-field', cause: JSON.stringify(path) });
  return { problems, patches };
}

async function findResultProblem(execution: Execution): Promise<Error | undefined> {
  const { ending } = execution;
  const end = ending?.kind === 'completed' ? await validateResult(execution, ending.value) : undefined;
  return end !== undefined && 'problem' in end ? end.problem : undefined;
}
