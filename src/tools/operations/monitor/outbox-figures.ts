// Judges an outbox by its table. The workers' reports are not enough, because a relay without a broker sends none.
import { PulseworkError } from '../../../core/base/errors.js';
import { formatDuration } from '../../../core/base/format-duration.js';
import { seconds } from '../../../core/base/options.js';
import { pluralize, pluralizeCount } from '../../../core/base/pluralize.js';
import { PENDING_ROW_COUNT_LIMIT } from '../../../core/formats/outbox-record.js';
import type { Clock } from '../../../ports/clock.js';
import type { OutboxStore } from '../../../ports/outbox-store.js';
import { databaseOf } from '../../../ports/store-database.js';
import type { ReportedOutbox } from '../../../handlers/status/report-types.js';
import type { ReadResult } from './cached-read.js';
import type { OutboxBacklog, OutboxFigures } from './types.js';

/** Longer than a change of the relay's leader takes. */
const BEHIND_AFTER_MS = seconds(30);

/** The backlog in the table, or why this process cannot read it. */
export type StoredBacklog = OutboxBacklog | { readonly skipped: string };

/** @param isRelayHere whether this process shares the store with a worker, as a store in memory needs. */
export async function readOutboxBacklog(
  store: OutboxStore,
  clock: Clock,
  isRelayHere: boolean,
): Promise<StoredBacklog> {
  if (store.summary === undefined) return { skipped: 'its store has no summary() method' };
  if (store.name === 'memory' && !isRelayHere) return { skipped: "it is in the worker's memory" };
  try {
    // Opening would migrate the tables of a shared database.
    if (databaseOf(store) === undefined) await store.open();
    const { waiting, refused, oldestMs } = await store.summary();
    return { waiting, refused, oldestAgeMs: oldestMs === undefined ? undefined : Math.max(0, clock.now() - oldestMs) };
  } catch (error) {
    if (error instanceof PulseworkError && error.code === 'STORE_NOT_WRITABLE') return { skipped: error.message };
    throw error;
  }
}

/** Undefined if the application has no outbox. @param stored undefined if the config has none. */
export function judgeOutbox(
  stored: ReadResult<StoredBacklog> | undefined,
  reports: readonly ReportedOutbox[],
  redact: (text: string) => string,
): OutboxFigures | undefined {
  if (stored === undefined && reports.length === 0) return undefined;
  const { value, error } = stored ?? { value: { skipped: "that needs the application's config" } };
  const skipped = value !== undefined && 'skipped' in value ? value.skipped : undefined;
  const reported = reportedBacklog(reports);
  const backlog = value !== undefined && 'waiting' in value ? value : reported;
  // A relay's table may not be the one that was read, as with SQLite on another machine.
  const problem = findProblem(backlog, reports, error) ?? findProblem(reported, reports, undefined);
  return {
    backlog,
    skipped,
    readError: error && redact(error),
    problem: problem && { ...problem, cause: redact(problem.cause) },
  };
}

/** A store stops counting at a limit. */
export function formatWaitingCount(waiting: number): string {
  return waiting.toLocaleString('en-US') + (waiting === PENDING_ROW_COUNT_LIMIT ? '+' : '');
}

function findProblem(
  backlog: OutboxBacklog | undefined,
  reports: readonly ReportedOutbox[],
  readError: string | undefined,
): OutboxFigures['problem'] {
  const { waiting = 0, oldestAgeMs = 0, refused = Math.max(0, ...reports.map((each) => each.refused)) } = backlog ?? {};
  const rejected = `${pluralizeCount(refused, 'rejected message needs', 'rejected messages need')} manual intervention. Run "pulsework outbox list".`;
  const failure = reports.find(({ reason }) => reason !== undefined)?.reason ?? (refused > 0 ? rejected : undefined);
  if (failure !== undefined) return { title: 'The outbox cannot publish', cause: failure };
  if (readError !== undefined) return { title: 'Cannot read the outbox', cause: readError };
  if (oldestAgeMs < BEHIND_AFTER_MS) return undefined;
  const age = formatDuration(seconds(Math.floor(oldestAgeMs / 1_000)));
  const cause = `${formatWaitingCount(waiting)} ${pluralize(waiting, 'message is', 'messages are')} waiting, the oldest for ${age}. Check the workers' logs.`;
  return { title: 'The outbox is behind', cause };
}

function reportedBacklog(reports: readonly ReportedOutbox[]): OutboxBacklog | undefined {
  const [leader] = reports
    .filter(({ role }) => role === 'leading')
    .sort((a, b) => (b.oldestMs ?? 0) - (a.oldestMs ?? 0));
  return leader && { waiting: leader.waiting, refused: leader.refused, oldestAgeMs: leader.oldestMs };
}
