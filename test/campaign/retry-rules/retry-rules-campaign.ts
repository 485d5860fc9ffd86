// The invariants of retries with several workers, producer batches and rolling restarts.
import type { Campaign } from '../campaign.js';
import { BACKOFF_MS, MAX_DELIVERIES, RetryProgram, SHAPES, type History, type Job, type Run } from './retry-program.js';

/** Yields the violations for one job. */
type Rule = (job: Job, runs: readonly Run[], history: History) => Generator<string, void, undefined>;

const fails = ({ kind }: Job): boolean => kind === 'bad' || kind === 'false-outage';

/** Without a retry topic, each restart may return a waiting message to the broker. */
function handovers({ shape }: History): number {
  return shape.restarts && shape.mode !== 'retry-topic' ? shape.workers : 0;
}

/** Without batch index acknowledgement, a handover repeats the whole entry. */
function entryRepeats(history: History): number {
  return history.shape.batches && !history.shape.batchIndexAck ? handovers(history) : 0;
}

const neighboursAreUnaffected: Rule = function* (job, runs, history) {
  if (!fails(job) && history.deadLetters.includes(job.id)) yield 'was dead-lettered';
  if (job.kind === 'good' && runs.length > 1 + entryRepeats(history)) yield `ran ${runs.length} times`;
};

const healthyMessagesFlow: Rule = function* (job, [first], { shape, jobs }) {
  if (first === undefined) return yield 'never ran';
  const isBehindFailure = jobs.some(({ id, key, kind }) => key === job.key && id < job.id && kind !== 'good');
  if (shape.mode === 'ordered' && isBehindFailure) return;
  if (first.startMs - job.dueMs >= BACKOFF_MS / 2) yield `waited ${first.startMs - job.dueMs} ms`;
};

const failuresReachTheirLimit: Rule = function* (job, runs, history) {
  if (!fails(job)) return;
  const letters = history.deadLetters.filter((id) => id === job.id).length;
  if (letters !== 1) yield `has ${letters} dead letters`;
  const isCounted = runs.length >= MAX_DELIVERIES && runs.length <= MAX_DELIVERIES + handovers(history);
  if (runs.at(-1)?.attempt !== MAX_DELIVERIES || (job.kind === 'bad' && !isCounted)) {
    yield `ran with attempts ${runs.map(({ attempt }) => attempt).join()}`;
  }
};

const timeAndOrderHold: Rule = function* (job, runs, history) {
  if (runs.some(({ startMs }) => startMs < job.dueMs)) yield 'ran before its delivery time';
  const early = runs.slice(1).filter(({ startMs }, i) => startMs - runs[i]!.endMs < BACKOFF_MS);
  if (job.kind === 'bad' && early.length > handovers(history)) yield 'was retried early';
  const [first] = runs;
  if (history.shape.mode !== 'ordered' || first === undefined) return;
  for (const earlier of history.jobs.filter(({ id, key }) => key === job.key && id < job.id)) {
    let ends = history.runs.filter((run) => run.job.id === earlier.id).map(({ endMs }) => endMs);
    // A restart ends the process, and with it an abandoned run.
    if (history.shape.restarts && earlier.kind === 'slow') ends = ends.slice(1);
    const doneMs = entryRepeats(history) > 0 && !fails(earlier) ? Math.min(...ends) : Math.max(...ends);
    if (doneMs > first.startMs) yield `overtook job ${earlier.id}`;
  }
};

const cursorResetsTakeEffect: Rule = function* (job, _runs, { replayed }) {
  if (!replayed.has(job.id)) yield 'did not run after the cursor reset';
};

const RULES: readonly Rule[] = [
  neighboursAreUnaffected,
  healthyMessagesFlow,
  failuresReachTheirLimit,
  timeAndOrderHold,
  cursorResetsTakeEffect,
];

export const retryRulesCampaign: Campaign = {
  name: 'retry-rules',
  says: 'retries with 1 to 4 workers, producer batches, rolling restarts and a cursor reset; checks repeats, limits, delays and order',
  defaultRuns: 10 * SHAPES,
  async run(seed) {
    const history = await new RetryProgram(seed).run();
    const violations = history.jobs.flatMap((job) => {
      const runs = history.runs.filter((run) => run.job.id === job.id);
      return RULES.flatMap((rule) => [...rule(job, runs, history)]).map((text) => `${job.kind} job ${job.id} ${text}`);
    });
    if (history.backlog !== 0) violations.push(`the backlog is ${history.backlog}`);
    return violations.map((text) => `${JSON.stringify(history.shape)}: ${text}`);
  },
};
