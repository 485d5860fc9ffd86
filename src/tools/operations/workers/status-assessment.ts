// Adds backlogs and the dashboard's list of problems to a summary of the workers' reports.
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { redactAndTruncate } from '../../../handlers/status/display-text.js';
import { handlerIdentityOf, isSameHandler } from '../../../handlers/status/handler-identity.js';
import type { HandlerIdentity } from '../../../handlers/status/report-types.js';
import { handlerLabelOf } from '../handler-labels.js';
import { buildAttentionItems } from '../monitor/attention.js';
import { mainPermanentFailureOf } from '../monitor/main-failures.js';
import { reportedBacklogHistory, trendOf, type BacklogTrend } from '../monitor/backlog-trend.js';
import type { WorkerHandlerReport } from '../monitor/combined-figures.js';
import { compareByUrgency } from '../monitor/handler-status.js';
import type { RemoteReadings } from '../monitor/remote-readings.js';
import { combineTables } from '../monitor/table-figures.js';
import type { AttentionItem, HandlerStatus, OutboxFigures, SubscriptionFigures, WaitRow } from '../monitor/types.js';
import { buildHandlerWaits, computeStatusWithWaits } from '../monitor/waiting.js';
import { groupReportsByHandler } from '../monitor/worker-rows.js';
import type { HandlerRow } from './status-summary.js';
import type { KnownWorker } from './worker-status-watcher.js';

export interface BacklogFigures {
  /** The entries on the source topics. Undefined if neither the broker nor a worker says. */
  readonly backlog: number | undefined;
  readonly backlogTrend: BacklogTrend | undefined;
}

interface AssessmentInputs extends RemoteReadings {
  readonly workers: readonly KnownWorker[];
  readonly plans: readonly HandlerPlan[];
  readonly outbox: OutboxFigures | undefined;
}

interface Assessment<Row> {
  readonly handlers: readonly (Row & BacklogFigures)[];
  readonly waiting: readonly WaitRow[];
  readonly problems: readonly AttentionItem[];
}

export function assessStatus<Row extends HandlerRow>(rows: readonly Row[], inputs: AssessmentInputs): Assessment<Row> {
  const { workers, plans, subscriptions, workflowWaits } = inputs;
  const reportsOf = groupReportsByHandler(workers);
  const reports = workers.filter(({ isMissing }) => !isMissing).map(({ report }) => report);
  const assessed = rows.map((row) => {
    const name = distinctNameOf(row, rows);
    const plan = findPlan(plans, row);
    const label = plan !== undefined && name === plan.name ? handlerLabelOf(plan) : name;
    const subscription = plan && subscriptions.get(plan.name);
    const { status, ...backlog } = assessHandler(row, reportsOf(row), subscription);
    // The row keeps a problem that the workers report, because `--strict` fails for it.
    const shown = { ...row, ...backlog, status: row.status.level === 'ok' ? status : row.status };
    const facts = { name, label, worker: row.figures, pause: row.pause, subscription, backlog: backlog.backlog };
    return { ...facts, shown, status: status.level === 'ok' ? row.status : status };
  });
  const problems = buildAttentionItems({
    ...inputs,
    handlers: assessed.sort(compareByUrgency),
    stalls: reports.flatMap(({ stalls }) => stalls),
    tables: combineTables(reports.flatMap(({ tables }) => tables ?? [])),
    workerScope: 'workers',
    connectionError: undefined,
    statusReadError: undefined,
    redactText: (text) => redactAndTruncate(text, plans),
    deadLetterCauseOf: (handler) =>
      mainPermanentFailureOf(
        plans.flatMap((plan) => (plan.name === handler ? reportsOf(handlerIdentityOf(plan)) : [])),
      ),
  });
  const waiting = [...assessed.flatMap(buildHandlerWaits), ...(workflowWaits ?? [])];
  return { handlers: assessed.map(({ shown }) => shown), waiting, problems };
}

export function findPlan(plans: readonly HandlerPlan[], handler: HandlerIdentity): HandlerPlan | undefined {
  return plans.find((plan) => isSameHandler(handlerIdentityOf(plan), handler));
}

/** Adds a topic if another deployment in the namespace has the same handler. */
export function distinctNameOf(row: HandlerIdentity, all: readonly HandlerIdentity[]): string {
  const namesakes = all.filter(
    ({ handler, subscription }) => handler === row.handler && subscription === row.subscription,
  );
  return namesakes.length > 1 ? `${row.handler} (${row.sources?.[0]})` : row.handler;
}

function assessHandler(
  { figures: worker, pause }: HandlerRow,
  sources: readonly WorkerHandlerReport[],
  subscription: SubscriptionFigures | undefined,
): BacklogFigures & { readonly status: HandlerStatus } {
  const reportedHistory = reportedBacklogHistory(sources, subscription?.backlog);
  const facts = { sources, worker, pause, subscription, reportedHistory, history: [] };
  return {
    status: computeStatusWithWaits({ ...facts, workerScope: 'workers', knowsAllWorkers: true }),
    backlog: reportedHistory.at(-1)?.backlog,
    backlogTrend: trendOf(reportedHistory),
  };
}
