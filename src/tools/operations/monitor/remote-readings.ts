// Reads the broker and the workflow store once, for `pulsework status`. It creates and migrates nothing.
import type { Transport } from '../../../ports/transport.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { planStart, type StartPlan } from '../../../handlers/plan/start-checks.js';
import type { PulseworkConfig } from '../config.js';
import { LetterBrowser } from '../dead-letters/browsing/letter-browser.js';
import { openStoredWorkflows } from '../rehearse/base/stored-workflows.js';
import { WorkflowHandlers } from '../workflow-handlers.js';
import { listProblemGroups } from '../workflows/problem-groups.js';
import { BrokerStatsPoll, countDeadLetters } from './broker-stats-poll.js';
import { readOnce, type ReadResult } from './cached-read.js';
import { createStatsReader, type TopicStatsReader } from './topic-stats.js';
import type { DeadLetterCount, SubscriptionFigures, WaitRow, WorkflowProblem } from './types.js';
import { buildWorkflowWaits } from './waiting.js';

export interface RemoteReadings {
  /** By handler name. Empty without the admin API. */
  readonly subscriptions: ReadonlyMap<string, SubscriptionFigures>;
  readonly brokerError: string | undefined;
  readonly deadLetters: ReadResult<readonly DeadLetterCount[]>;
  readonly workflows: ReadResult<readonly WorkflowProblem[]>;
  /** Undefined if the workflow store was not read. */
  readonly workflowWaits?: readonly WaitRow[] | undefined;
}

/** A read that fails is part of the result. */
export async function takeRemoteReadings(
  config: PulseworkConfig,
  plans: readonly HandlerPlan[],
  transport: Transport,
): Promise<RemoteReadings> {
  const start = { ...planStart({ transport, handlers: [], namespace: config.namespace }), plans };
  const { clock } = start.options;
  const finished = new AbortController();
  const reader = createStatsReader(transport, finished.signal);
  const read = typeof reader === 'function' ? reader : undefined;
  const poll = new BrokerStatsPoll(start, undefined, undefined);
  const browser = new LetterBrowser(() => start);
  const [{ error }, deadLetters, { value, ...failure }] = await Promise.all([
    readOnce(clock, poll.run(read, [])),
    readOnce(clock, readDeadLetters(start, read, browser)),
    readOnce(clock, readWorkflows(config, start)),
  ]);
  finished.abort();
  browser.close();
  const brokerError = error ?? poll.errorByHandler.values().next().value;
  const workflows = { ...failure, value: value?.problems ?? [] };
  return {
    subscriptions: poll.subscriptionStatsByHandler,
    brokerError,
    deadLetters,
    workflows,
    workflowWaits: value?.waits,
  };
}

async function readDeadLetters(
  start: StartPlan,
  read: TopicStatsReader | undefined,
  browser: LetterBrowser,
): Promise<readonly DeadLetterCount[]> {
  if (start.plans.length === 0) return [];
  const source = read ?? (await browser.countLettersByQueue());
  return countDeadLetters(start, source, (queue) => browser.countLettersByOwner(queue));
}

async function readWorkflows(
  { workflows, workflowCodec }: PulseworkConfig,
  { options }: StartPlan,
): Promise<{ readonly problems: readonly WorkflowProblem[]; readonly waits: readonly WaitRow[] } | undefined> {
  if (workflows === undefined || workflows.store.name === 'memory') return undefined;
  const { declaredWorkflows } = new WorkflowHandlers(workflows, workflowCodec);
  const stored = await openStoredWorkflows(workflows.store, declaredWorkflows, { ...options, workflowCodec });
  if (stored === undefined) return undefined;
  const workflowNames = [...new Set(declaredWorkflows.map(({ name }) => name))].toSorted();
  try {
    const problems = await listProblemGroups({
      workflowNames,
      redactRuleFor: () => workflows.redact,
      countUnfinished: (names) => stored.records.runs.countUnfinished(names),
      async search({ limit, ...filter }) {
        const records = await stored.records.runs.list({
          ...filter,
          order: 'newest',
          limit: limit + 1,
          omitsValues: true,
        });
        return { records: records.slice(0, limit), hasMore: records.length > limit };
      },
    });
    const counts = await stored.records.runs.countWaiting(workflowNames);
    return { problems, waits: buildWorkflowWaits(counts, [...(await stored.records.typePauses.list()).keys()]) };
  } finally {
    await stored.close();
  }
}
