// Answers a callback by its token. The workflow's worker decides between the answers and the timeout, and the caller
// reads that decision from the store.
import { assertTimeUnits } from '../../core/handler/mistaken-time.js';
import { describeValue } from '../../core/base/errors.js';
import { assertValidOptions, option, type OptionTable } from '../../core/base/option-table.js';
import { OptionChecker } from '../../core/base/options.js';
import { hasEnded } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import { toStoredValue } from '../define/plain-value.js';
import { WorkflowError, invalidValueError, notRegisteredError, wrongStateError } from '../define/workflow-errors.js';
import { answerNameOf, workflowOfToken } from '../events/callback-tokens.js';
import { startIdOf } from '../events/run-identity.js';
import { answerNamesIn } from '../storage/runs/callback-entries.js';
import { storedEventId } from '../storage/events/event-ids.js';
import { createUpdateEvent } from '../storage/events/update-events.js';
import type { ClientHost } from './client-host.js';
import { pollWorkflow, storedAnswersIn, type RunSender } from './update.js';
import { rethrowIfPermanent } from './workflow-result.js';

/**
 * `accepted`: the workflow has recorded this answer. `repeated`: it has recorded an earlier one. `gone`: the callback
 * has closed without an answer, or the token is unknown.
 */
export type ResolveOutcome = 'accepted' | 'repeated' | 'gone';

export interface ResolveOptions {
  /** How long to wait for a worker to record the answer. The answer is not withdrawn after a timeout. @default 60 s */
  readonly timeoutMs?: number | undefined;
}

const RESOLVE_OPTIONS = { timeoutMs: option.durationMs() } satisfies OptionTable<ResolveOptions>;

export async function resolveCallback(
  host: ClientHost,
  sender: RunSender,
  token: string,
  value: unknown,
  options: ResolveOptions,
): Promise<ResolveOutcome> {
  const check = new OptionChecker('resolve');
  if (typeof token !== 'string') check.problem(`"token" must be a string, got ${describeValue(token)}`);
  check.throwIfAny();
  assertValidOptions('resolve', RESOLVE_OPTIONS, options);
  const payload = toStoredValue(value, 'the answer to a callback');
  const key = workflowOfToken(token);
  if (key === undefined) return 'gone';
  if (!host.names.includes(key.name)) throw notRegisteredError(key.name, host.names);
  assertTimeUnits('resolve', { timeoutMs: options.timeoutMs }, host.clock);
  const name = answerNameOf(token);
  const read = (): Promise<WorkflowSnapshot | undefined> => host.records.quiet.runs.readCallback(key, token);
  const call = { key, options, read, what: 'resolve() for a callback', startedMs: host.clock.elapsedMs() };
  const event = createUpdateEvent(name, host.newSeed(), payload);
  const decide = (snapshot: WorkflowSnapshot): ResolveOutcome | undefined =>
    findOutcome(snapshot, key, name, storedEventId(event));

  const [first] = await Promise.allSettled([read()]);
  let startId: string | undefined;
  // After a failed read, the answer waits for the store and is sent unchecked. Its name reaches only the callback that has the token.
  if (first.status === 'rejected') rethrowIfPermanent(first.reason);
  else {
    const known = first.value === undefined ? 'gone' : decide(first.value);
    if (known !== undefined) return known;
    startId = first.value && startIdOf(first.value.record);
  }
  await sender.send(key, { v: 1, id: key.id, ...event });
  return pollWorkflow(host, call, 'the value may still be accepted; repeat the call to find out', (snapshot) => {
    startId ??= startIdOf(snapshot.record);
    if (startIdOf(snapshot.record) === startId) return decide(snapshot);
    throw wrongStateError(key, 'was replaced by a new run before the outcome of the answer was read');
  }).catch((error: unknown) => {
    if (error instanceof WorkflowError && error.code === 'WORKFLOW_NOT_FOUND') return 'gone';
    throw error;
  });
}

/** Returns undefined while the callback may be open. @throws WorkflowError WORKFLOW_VALUE_INVALID */
function findOutcome(
  snapshot: WorkflowSnapshot,
  key: WorkflowKey,
  name: string,
  eventId: string,
): ResolveOutcome | undefined {
  const answers = storedAnswersIn(snapshot).filter((answer) => answer.name === name);
  const own = answers.find(({ id }) => id === eventId);
  if (own?.error?.code === 'WORKFLOW_VALUE_INVALID') {
    throw invalidValueError(key, `${own.error.message}; the callback stays open`);
  }
  if (own !== undefined && own.rejected !== true) return 'accepted';
  if (answers.some(({ rejected }) => rejected !== true)) return 'repeated';
  return own !== undefined || hasEnded(snapshot.record.status) || !hasToken(snapshot, name) ? 'gone' : undefined;
}

/** A wrong token must not reach the inbox. Comparing hashes reveals nothing through its timing. */
function hasToken({ journal }: WorkflowSnapshot, name: string): boolean {
  return journal.some((entry) => answerNamesIn(entry).includes(name));
}
