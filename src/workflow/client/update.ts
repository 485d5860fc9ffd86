// Sends an update to a running workflow, and reads its answer from the store.
import { PulseworkError } from '../../core/base/errors.js';
import { assertValidOptions, option, type OptionTable } from '../../core/base/option-table.js';
import { seconds } from '../../core/base/options.js';
import { hasEnded, type UpdateAnswer } from '../../core/records/workflow-journal.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../ports/workflow-store.js';
import type { ClientHost } from './client-host.js';
import type { UpdateSchemas } from '../define/contract-types.js';
import { toStoredValue } from '../define/plain-value.js';
import { validateStoredValue, validateValue } from '../define/runnable-workflow.js';
import { fromJournalError } from '../define/recorded-error.js';
import {
  WorkflowError,
  invalidValueError,
  describeKey,
  workflowNotFoundError,
  wrongStateError,
} from '../define/workflow-errors.js';
import type { EventSender } from './event-sender.js';
import { releasedEventId, storedEventId } from '../events/event-ids.js';
import { decodeEvent, itemsOfKind } from '../events/inbox-item.js';
import { startIdOf } from '../events/run-identity.js';
import { updateAnswersIn, signalNameForUpdate } from '../events/update-events.js';
import { watchForNextChange } from './next-change.js';
import { readWorkflow } from './rerun.js';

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

const DEFAULT_TIMEOUT_MS = seconds(60);
const MIN_POLL_INTERVAL_MS = 20;

const UPDATE_OPTIONS = {
  updateId: option.nonEmptyString(),
  timeoutMs: option.durationMs(),
} satisfies OptionTable<UpdateOptions>;

export async function executeUpdate(
  host: ClientHost,
  sender: Pick<EventSender, 'send'>,
  call: UpdateCall,
): Promise<unknown> {
  const { key, name, options } = call;
  assertValidOptions('update', UPDATE_OPTIONS, options);
  const what = `update ${JSON.stringify(name)}`;
  const snapshot = await readWorkflow(host, key);
  const schemas = schemasOf(host, call, snapshot.record.version);
  const input = await validateValue(schemas.input, call.input);
  if ('problem' in input) throw invalidValueError(key, `${what} was rejected: ${input.problem}`);
  const eventId = options.updateId ?? host.newSeed();
  let answer = findUpdateAnswer(snapshot, call, eventId);
  if (answer === undefined) {
    const payload = toStoredValue(call.input, what);
    const startId = startIdOf(snapshot.record);
    await sender.send(key, {
      v: 1,
      id: key.id,
      kind: 'signal',
      eventId,
      name: signalNameForUpdate(name),
      payload,
      startId,
    });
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

function schemasOf(host: ClientHost, { key, name }: UpdateCall, version: number): UpdateSchemas {
  const versions = host.versions(key.name);
  const updates = (versions.find(({ options }) => options.version === version) ?? versions[0])?.options.updates ?? {};
  const schemas = Object.hasOwn(updates, name) ? updates[name] : undefined;
  if (schemas !== undefined) return schemas;
  const known = Object.keys(updates).join(', ') || 'none';
  throw invalidValueError(
    key,
    `its definition does not declare the update ${JSON.stringify(name)}; declared updates: ${known}`,
  );
}

/** @throws if no answer can come */
function findUpdateAnswer(
  snapshot: WorkflowSnapshot | undefined,
  { key, name }: UpdateCall,
  updateId: string,
): UpdateAnswer | undefined {
  if (snapshot === undefined) throw workflowNotFoundError(key);
  const carried = itemsOfKind(snapshot.inbox.map(decodeEvent), 'answers').flatMap(({ answers }) => answers);
  const event = { kind: 'signal', name: signalNameForUpdate(name), eventId: updateId } as const;
  const ids = [storedEventId(event), releasedEventId(event)];
  const answer = [...snapshot.journal.flatMap(updateAnswersIn), ...carried].find(
    (each) => each.name === name && ids.includes(each.id),
  );
  const { status } = snapshot.record;
  if (answer !== undefined || !hasEnded(status)) return answer;
  throw wrongStateError(key, `has ended (${status}) and did not answer update ${JSON.stringify(name)}`);
}

/** Reads the store after local progress, and otherwise at growing intervals. Keeps waiting while the store is down. */
async function awaitAnswer(
  host: ClientHost,
  call: UpdateCall,
  updateId: string,
  startId: string,
): Promise<UpdateAnswer> {
  const { timeoutMs = DEFAULT_TIMEOUT_MS } = call.options;
  const what = `update ${JSON.stringify(call.name)} of workflow ${describeKey(call.key)}`;
  const remedy = `it may still run; repeat the call with updateId ${JSON.stringify(updateId)} to get its answer`;
  const startedMs = host.clock.elapsedMs();
  for (;;) {
    const waitedMs = host.clock.elapsedMs() - startedMs;
    const pauseMs = Math.min(Math.max(MIN_POLL_INTERVAL_MS, waitedMs / 5), host.scanIntervalMs, timeoutMs - waitedMs);
    const change = watchForNextChange(host, call.key, undefined, Math.max(0, pauseMs));
    try {
      if (change.shouldStop())
        throw new PulseworkError('ALREADY_CLOSED', `the runtime closed during ${what}; ${remedy}`);
      const [read] = await Promise.allSettled([host.storeOnce('reading a workflow', (store) => store.read(call.key))]);
      if (read.status === 'fulfilled' && read.value !== undefined && startIdOf(read.value.record) !== startId)
        throw wrongStateError(
          call.key,
          `was replaced by a new run before the answer to update ${JSON.stringify(call.name)} was read`,
        );
      const answer = read.status === 'fulfilled' ? findUpdateAnswer(read.value, call, updateId) : undefined;
      if (answer !== undefined) return answer;
      const cause: unknown = read.status === 'rejected' ? read.reason : undefined;
      if (waitedMs >= timeoutMs)
        throw new PulseworkError('CALL_TIMED_OUT', `${what} had no answer within ${timeoutMs} ms; ${remedy}`, {
          cause,
        });
      await change.whenChanged;
    } finally {
      change.cancel();
    }
  }
}
