// Sends a command to all workers of a handler, and collects their confirmations.
import { randomUUID } from 'node:crypto';
import { ConfigurationError, TransportError, toError } from '../../core/base/errors.js';
import { hours, seconds } from '../../core/base/options.js';
import { endsWithin } from '../../core/base/waits.js';
import type { OperatorCommand, CommandAction, HandlerIdentity } from '../../runtime/status/report-types.js';
import {
  CONTROL_SUBSCRIPTION,
  CONTROL_TOPIC,
  encodeCommand,
  handlerIdentityKey,
} from '../../runtime/status/status-messages.js';
import { withProvisioningHint } from '../../runtime/status/topic-follower.js';
import type { KnownWorker, StatusChannel, WorkerStatusWatcher } from './worker-status-watcher.js';

const STATUS_READ_TIMEOUT_MS = seconds(30);
const CONFIRM_TIMEOUT_MS = seconds(10);
const MAX_PAUSE_REASON_LENGTH = 500;
const MAX_COMMANDS_BEFORE_TRIM = 100;
/** Covers wrong clocks, and workers that must still read a resume after a disconnect. */
const EXTRA_COMMAND_RETENTION_MS = hours(24);

export interface CommandResult {
  /** The ids of the workers that have carried out the command. */
  readonly confirmed: readonly string[];
  readonly unconfirmed: readonly { readonly worker: string; readonly reason: string }[];
  /** The number of keys that a `release` or `skip` unblocked. */
  readonly unblocked: number;
}

/** Waits until the watch knows the workers and the pauses. @throws TransportError */
export async function waitUntilCaughtUp(watch: WorkerStatusWatcher): Promise<void> {
  await endsWithin(watch.channel.clock, watch.whenCaughtUpOrFailed, STATUS_READ_TIMEOUT_MS);
  if (watch.isCaughtUp) return;
  const text = `the broker did not send the workers' status within ${STATUS_READ_TIMEOUT_MS / 1_000} s`;
  throw watch.error ?? new TransportError('CONNECTION_LOST', text, { retriable: true });
}

/**
 * Resolves when every reporting worker has confirmed, or after `timeoutMs`. A pause or resume is stored by then, and
 * also reaches the workers that connect later.
 * @throws ConfigurationError, TransportError
 */
export async function sendCommand(
  watch: WorkerStatusWatcher,
  request: HandlerIdentity & CommandAction,
  timeoutMs: number = CONFIRM_TIMEOUT_MS,
): Promise<CommandResult> {
  if (request.action === 'pause' && (request.reason?.length ?? 0) > MAX_PAUSE_REASON_LENGTH)
    throw new ConfigurationError([`the reason of a pause can have at most ${MAX_PAUSE_REASON_LENGTH} characters`]);
  await waitUntilCaughtUp(watch);
  const { clock } = watch.channel;
  const command: OperatorCommand = { ...request, id: randomUUID(), atMs: clock.now() };
  const commandCount = watch.readCommandCount;
  await publish(watch.channel, command);
  const deadlineMs = clock.elapsedMs() + timeoutMs;
  // The caller's next look at the watch must show the new state, also if no worker runs.
  const isPending = (): boolean =>
    watch.readCommandCount === commandCount ||
    workersRunningHandler(watch, command).some(
      (worker) => !worker.isMissing && unblockedKeyCount(worker, command) === undefined,
    );
  while (isPending() && clock.elapsedMs() < deadlineMs)
    await endsWithin(clock, watch.waitForNextMessage(), deadlineMs - clock.elapsedMs());
  const result = summarizeConfirmations(workersRunningHandler(watch, command), command);
  // The command has succeeded, and the next one trims again.
  if (watch.readCommandCount > MAX_COMMANDS_BEFORE_TRIM) await trimControlTopic(watch).catch(() => undefined);
  return result;
}

async function publish({ transport, fullName }: StatusChannel, command: OperatorCommand): Promise<void> {
  try {
    const publisher = await transport.publisher(fullName(CONTROL_TOPIC), { initialSubscription: CONTROL_SUBSCRIPTION });
    try {
      await publisher.publish(encodeCommand(command), publisher.nextSequenceId());
    } finally {
      await publisher.close().catch(() => undefined);
    }
  } catch (error) {
    throw withProvisioningHint(toError(error));
  }
}

function workersRunningHandler(watch: WorkerStatusWatcher, { handler, subscription }: HandlerIdentity): KnownWorker[] {
  const wanted = handlerIdentityKey({ handler, subscription });
  const runsHandler = ({ report }: KnownWorker): boolean =>
    report.handlers.some((each) => each.handler === handler && handlerIdentityKey(each) === wanted);
  return watch.workers().filter(runsHandler);
}

/** Undefined unless the worker has confirmed the command. */
function unblockedKeyCount({ report }: KnownWorker, { id }: OperatorCommand): number | undefined {
  return report.confirmations.find(({ commandId }) => commandId === id)?.unblocked;
}

function summarizeConfirmations(workers: readonly KnownWorker[], command: OperatorCommand): CommandResult {
  const confirmed = workers.filter((worker) => unblockedKeyCount(worker, command) !== undefined);
  return {
    confirmed: confirmed.map(({ report }) => report.id),
    unconfirmed: workers
      .filter((worker) => !confirmed.includes(worker))
      .map(({ report, isMissing }) => ({
        worker: report.id,
        reason: isMissing ? 'missing' : (report.controlError ?? 'no answer in time'),
      })),
    unblocked: confirmed.reduce((sum, worker) => sum + (unblockedKeyCount(worker, command) ?? 0), 0),
  };
}

/** Lets the broker delete the commands that precede every current pause. */
async function trimControlTopic({ channel, pauses }: WorkerStatusWatcher): Promise<void> {
  const { transport, clock, fullName } = channel;
  const oldestMs = Math.min(clock.now(), ...pauses.list().map(({ atMs }) => atMs));
  const subscription = await transport.subscribe({
    topics: [fullName(CONTROL_TOPIC)],
    subscription: CONTROL_SUBSCRIPTION,
    consumerName: CONTROL_SUBSCRIPTION,
    type: 'shared',
    initialPosition: 'earliest',
    prefetch: 0,
  });
  try {
    await subscription.seek(new Date(Math.max(0, oldestMs - EXTRA_COMMAND_RETENTION_MS)));
  } finally {
    await subscription.close();
  }
}
