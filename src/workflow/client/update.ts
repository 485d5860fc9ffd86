// Sends an update to a running workflow, and reads its answer from the store.
import { assertTimeUnits } from '../../core/handler/mistaken-time.js';
import { PulseworkError } from '../../core/base/errors.js';
import { assertValidOptions, option, type OptionTable } from '../../core/base/option-table.js';
import { seconds } from '../../core/base/options.js';
import { hasEnded, type UpdateAnswer } from '../../core/formats/workflow-journal.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../ports/workflow/workflow-store.js';
import type { UpdateSchemas } from '../define/contract-types.js';
import type { IdReusePolicy } from '../define/definition.js';
import { fromJournalError } from '../define/recorded-error.js';
import { findVersion, toValidatedStoredValue, validateStoredValue } from '../define/runnable-workflow.js';
import {
  WorkflowError,
  invalidValueError,
  describeKey,
  workflowNotFoundError,
  wrongStateError,
} from '../define/workflow-errors.js';
import { namesRun, startIdOf, type RunAddress } from '../events/run-identity.js';
import { idReuseOf } from '../intake/id-reuse/id-reuse.js';
import { requestsForNextRun, restartIfSignalsUnread } from '../intake/id-reuse/next-run.js';
import { releasedEventId, storedEventId } from '../storage/events/event-ids.js';
import { decodeEvent, itemsOfKind } from '../storage/events/inbox-item.js';
import { updateAnswersIn, createUpdateEvent, mayHoldUpdateAnswers } from '../storage/events/update-events.js';
import { declarationFor } from './call-arguments.js';
import type { ClientHost } from './client-host.js';
import type { EventSender } from './event-sender.js';
import { watchForNextChange } from './next-change.js';

export interface UpdateOptions {
  /** Deduplicates the update. A call that reuses the id returns the first answer. @default a new id for each call */
  readonly updateId?: string | undefined;
  /** How long to wait for the answer. The update is not withdrawn after a timeout. @default 60 s */
  readonly timeoutMs?: number | undefined;
}

export interface UpdateCall {
  readonly key: WorkflowKey;
  readonly name: string;
  readonly input: unknown;
  readonly options: UpdateOptions;
}

/** The `address` is set if the call comes through the handle of one run. */
export type RunSender = Pick<EventSender, 'send'> & { readonly address?: RunAddress };

interface TimedCall extends UpdateCall {
  /** Names the call in errors. */
  readonly what: string;
  readonly startedMs: number;
  /** @default the whole workflow */
  readonly read?: () => Promise<WorkflowSnapshot | undefined>;
}

const DEFAULT_TIMEOUT_MS = seconds(60);
const MIN_POLL_INTERVAL_MS = 20;

const UPDATE_OPTIONS = {
  updateId: option.nonEmptyString(),
  timeoutMs: option.durationMs(),
} satisfies OptionTable<UpdateOptions>;

export async function executeUpdate(host: ClientHost, sender: RunSender, given: UpdateCall): Promise<unknown> {
  const { key, name, options } = given;
  assertValidOptions('update', UPDATE_OPTIONS, options);
  assertTimeUnits('update', { timeoutMs: options.timeoutMs }, host.clock);
  const what = `update ${JSON.stringify(name)}`;
  const call = { ...given, what, startedMs: host.clock.elapsedMs(), read: () => readAnswers(host, key) };
  const snapshot = await readTargetRun(host, call, sender.address ?? {});
  const schemas = schemasOf(host, call, snapshot.record.version);
  const input = await toValidatedStoredValue(schemas.input, call.input, what);
  if ('problem' in input) throw invalidValueError(key, `${what} was rejected: ${input.problem}`);
  const eventId = options.updateId ?? host.newSeed();
  let answer = findUpdateAnswer(snapshot, call, eventId);
  if (answer === undefined) {
    const startId = startIdOf(snapshot.record);
    const { version } = snapshot.record;
    // Tells a worker that lacks the update that a later release of the run's version has it.
    const accepted = findVersion(host.versions(key.name), version) && [{ version }];
    await sender.send(key, { v: 1, id: key.id, ...createUpdateEvent(name, eventId, input.value), startId, accepted });
    answer = await awaitAnswer(host, call, eventId, startId);
  }
  const { error, rejected } = answer;
  if (error !== undefined) {
    const message = `workflow ${describeKey(key)}: ${what} ${rejected ? 'was rejected' : 'failed'}: ${error.message}`;
    const about = { workflow: key, step: name, cause: fromJournalError(error) };
    throw new WorkflowError(rejected ? 'WORKFLOW_VALUE_INVALID' : 'WORKFLOW_STEP_FAILED', message, about);
  }
  const result = await validateStoredValue(schemas.result, answer.value);
  if ('value' in result) return result.value;
  const message = `workflow ${describeKey(key)}: ${what} ran, but its result does not match the schema: ${result.problem}`;
  throw new WorkflowError('WORKFLOW_STEP_FAILED', message, { workflow: key, step: name });
}

/** The rest of the journal matters only if a start may be waiting, because the update may then be for the next run. */
async function readAnswers({ records }: ClientHost, key: WorkflowKey): Promise<WorkflowSnapshot | undefined> {
  const snapshot = await records.quiet.runs.read(key, { selectsEntry: mayHoldUpdateAnswers });
  if (snapshot === undefined || (snapshot.omittedEntryCount ?? 0) === 0) return snapshot;
  const mayHaveStart =
    hasEnded(snapshot.record.status) || snapshot.inbox.some((event) => 'start' in decodeEvent(event));
  return mayHaveStart ? records.quiet.runs.read(key) : snapshot;
}

function schemasOf(host: ClientHost, { key, name }: UpdateCall, version: number): UpdateSchemas {
  const updates = declarationFor(host, key.name, version)?.options.updates ?? {};
  const schemas = Object.hasOwn(updates, name) ? updates[name] : undefined;
  if (schemas !== undefined) return schemas;
  const known = Object.keys(updates).join(', ') || 'none';
  throw invalidValueError(
    key,
    `its definition does not declare the update ${JSON.stringify(name)}; declared updates: ${known}`,
  );
}

/** An update that follows a cancellation and a start is for the new run, so it waits until that run exists. */
async function readTargetRun(host: ClientHost, call: TimedCall, address: RunAddress): Promise<WorkflowSnapshot> {
  const { key, options } = call;
  const policyOf = (snapshot: WorkflowSnapshot): IdReusePolicy | undefined =>
    idReuseOf(snapshot, host.versions(key.name));
  const isTarget = (snapshot: WorkflowSnapshot): boolean =>
    !isForNextRun(snapshot, policyOf(snapshot), address) ||
    (options.updateId !== undefined && storedAnswerOf(snapshot, call.name, options.updateId) !== undefined);
  const first = await readAnswers(host, key);
  if (first === undefined) throw workflowNotFoundError(key);
  if (isTarget(first)) return first;
  const remedy = 'it was not sent, because the cancelled run must end before the new run begins; repeat the call';
  return pollWorkflow(host, call, remedy, (snapshot) => {
    if (isTarget(snapshot)) return snapshot;
    // A worker begins the run too, so a failure here only delays it.
    if (hasEnded(snapshot.record.status)) {
      restartIfSignalsUnread(snapshot, policyOf(snapshot), undefined, host).then(
        () => host.dispatch(key, false),
        () => undefined,
      );
    }
    return undefined;
  });
}

function isForNextRun(snapshot: WorkflowSnapshot, policy: IdReusePolicy | undefined, address: RunAddress): boolean {
  const { record, inbox } = snapshot;
  const ended = hasEnded(record.status) ? record : ({ ...record, status: 'cancelled' } as const);
  const requests = requestsForNextRun({ ...snapshot, record: ended }, policy);
  if (namesRun(address)) return requests.some(({ eventId }) => eventId === address.requestId);
  // Cleanup code that waits for a condition may need the update to end.
  const mayNeedUpdate =
    !hasEnded(record.status) &&
    record.waits.some(({ isCondition }) => isCondition) &&
    !inbox.some(({ kind }) => kind === 'cancel' || kind === 'terminate');
  return requests.length > 0 && !mayNeedUpdate;
}

export function storedAnswersIn({ journal, inbox }: WorkflowSnapshot): readonly UpdateAnswer[] {
  const carried = itemsOfKind(inbox.map(decodeEvent), 'answers').flatMap(({ answers }) => answers);
  return [...journal.flatMap(updateAnswersIn), ...carried];
}

function storedAnswerOf(snapshot: WorkflowSnapshot, name: string, updateId: string): UpdateAnswer | undefined {
  const event = createUpdateEvent(name, updateId);
  const ids = [storedEventId(event), releasedEventId(event)];
  return storedAnswersIn(snapshot).find((each) => each.name === name && ids.includes(each.id));
}

/** @throws if no answer can come */
function findUpdateAnswer(
  snapshot: WorkflowSnapshot,
  { key, name }: UpdateCall,
  updateId: string,
): UpdateAnswer | undefined {
  const answer = storedAnswerOf(snapshot, name, updateId);
  const { status } = snapshot.record;
  if (answer !== undefined || !hasEnded(status)) return answer;
  throw wrongStateError(key, `has ended (${status}) and did not answer update ${JSON.stringify(name)}`);
}

function awaitAnswer(host: ClientHost, call: TimedCall, updateId: string, startId: string): Promise<UpdateAnswer> {
  const remedy = `it may still run; repeat the call with updateId ${JSON.stringify(updateId)} to get its answer`;
  return pollWorkflow(host, call, remedy, (snapshot) => {
    if (startIdOf(snapshot.record) === startId) return findUpdateAnswer(snapshot, call, updateId);
    throw wrongStateError(
      call.key,
      `was replaced by a new run before the answer to update ${JSON.stringify(call.name)} was read`,
    );
  });
}

/** Reads the store after local progress, and otherwise at growing intervals. Keeps waiting while the store is down. */
export async function pollWorkflow<T>(
  host: ClientHost,
  {
    key,
    what: call,
    options: { timeoutMs = DEFAULT_TIMEOUT_MS },
    startedMs,
    read: readPart,
  }: Omit<TimedCall, 'name' | 'input'>,
  remedy: string,
  find: (snapshot: WorkflowSnapshot) => T | undefined,
): Promise<T> {
  const what = `${call} of workflow ${describeKey(key)}`;
  for (;;) {
    const waitedMs = host.clock.elapsedMs() - startedMs;
    const pauseMs = Math.min(Math.max(MIN_POLL_INTERVAL_MS, waitedMs / 5), host.scanIntervalMs, timeoutMs - waitedMs);
    const change = watchForNextChange(host, key, undefined, Math.max(0, pauseMs));
    try {
      if (change.shouldStop()) {
        throw new PulseworkError('ALREADY_CLOSED', `the runtime closed during ${what}; ${remedy}`);
      }
      const [read] = await Promise.allSettled([readPart?.() ?? host.records.quiet.runs.read(key)]);
      if (read.status === 'fulfilled') {
        if (read.value === undefined) throw workflowNotFoundError(key);
        const found = find(read.value);
        if (found !== undefined) return found;
      }
      const cause: unknown = read.status === 'rejected' ? read.reason : undefined;
      if (waitedMs >= timeoutMs) {
        throw new PulseworkError('CALL_TIMED_OUT', `${what} had no answer within ${timeoutMs} ms; ${remedy}`, {
          cause,
        });
      }
      await change.whenChanged;
    } finally {
      change.cancel();
    }
  }
}
