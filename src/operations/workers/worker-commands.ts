// Sends a command to all workers of a handler, and collects their confirmations.
import { randomUUID } from 'node:crypto';
import { ConfigurationError, TransportError, toError } from '../../core/base/errors.js';
import { hours, seconds } from '../../core/base/options.js';
import { endsWithin } from '../../core/base/waits.js';
import type { Command, CommandAction, HandlerIdentity } from '../../runtime/status/report-types.js';
import {
  CONTROL_SUBSCRIPTION,
  CONTROL_TOPIC,
  encodeCommand,
  identityKey,
} from '../../runtime/status/status-messages.js';
import { withRemedy } from '../../runtime/status/topic-follower.js';
import type { KnownWorker, StatusChannel, WorkerWatch } from './worker-watch.js';

const READ_TIMEOUT_MS = seconds(30);
const CONFIRM_TIMEOUT_MS = seconds(10);
const MAX_REASON_LENGTH = 500;
const TRIM_ABOVE_COMMANDS = 100;
/** Covers wrong clocks, and workers that must still read a resume after a disconnect. */
const TRIM_MARGIN_MS = hours(24);

export interface CommandResult {
  /** The ids of the workers that have carried out the command. */
  readonly confirmed: readonly string[];
  readonly unconfirmed: readonly { readonly worker: string; readonly reason: string }[];
  /** The number of keys that a `release` or `skip` unblocked. */
  readonly unblocked: number;
}

/** Waits until the watch knows the workers and the pauses. @throws TransportError */
export async function waitUntilCaughtUp(watch: WorkerWatch): Promise<void> {
  await endsWithin(watch.channel.clock, watch.firstResult, READ_TIMEOUT_MS);
  if (watch.isLive) return;
  const text = `the broker did not send the workers' status within ${READ_TIMEOUT_MS / 1_000} s`;
  throw watch.error ?? new TransportError('CONNECTION_LOST', text, { retriable: true });
}

/**
 * Resolves when every reporting worker has confirmed, or after `timeoutMs`. A pause or resume is stored by then, and
 * also reaches the workers that connect later.
 * @throws ConfigurationError, TransportError
 */
export async function sendCommand(
  watch: WorkerWatch,
  request: HandlerIdentity & CommandAction,
  timeoutMs: number = CONFIRM_TIMEOUT_MS,
): Promise<CommandResult> {
  if (request.action === 'pause' && (request.reason?.length ?? 0) > MAX_REASON_LENGTH)
    throw new ConfigurationError([`the reason of a pause can have at most ${MAX_REASON_LENGTH} characters`]);
  await waitUntilCaughtUp(watch);
  const { clock } = watch.channel;
  const command: Command = { ...request, id: randomUUID(), atMs: clock.now() };
  const commandCount = watch.commandCount;
  await publish(watch.channel, command);
  const deadlineMs = clock.elapsedMs() + timeoutMs;
  // The caller's next look at the watch must show the new state, also if no worker runs.
  const isPending = (): boolean =>
    watch.commandCount === commandCount ||
    workersOf(watch, command).some((worker) => !worker.isMissing && unblockedKeyCount(worker, command) === undefined);
  while (isPending() && clock.elapsedMs() < deadlineMs)
    await endsWithin(clock, watch.nextMessage(), deadlineMs - clock.elapsedMs());
  const result = resultOf(workersOf(watch, command), command);
  // The command has succeeded, and the next one trims again.
  if (watch.commandCount > TRIM_ABOVE_COMMANDS) await trimHistory(watch).catch(() => undefined);
  return result;
}

async function publish({ transport, fullName }: StatusChannel, command: Command): Promise<void> {
  try {
    const publisher = await transport.publisher(fullName(CONTROL_TOPIC), { initialSubscription: CONTROL_SUBSCRIPTION });
    try {
      await publisher.publish(encodeCommand(command), publisher.nextSequenceId());
    } finally {
      await publisher.close().catch(() => undefined);
    }
  } catch (error) {
    throw withRemedy(toError(error));
  }
}

function workersOf(watch: WorkerWatch, { handler, subscription }: HandlerIdentity): KnownWorker[] {
  const wanted = identityKey({ handler, subscription });
  const runsHandler = ({ report }: KnownWorker): boolean =>
    report.handlers.some((each) => each.handler === handler && identityKey(each) === wanted);
  return watch.workers().filter(runsHandler);
}

/** Undefined unless the worker has confirmed the command. */
function unblockedKeyCount({ report }: KnownWorker, { id }: Command): number | undefined {
  return report.confirmations.find(({ commandId }) => commandId === id)?.unblocked;
}

function resultOf(workers: readonly KnownWorker[], command: Command): CommandResult {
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
async function trimHistory({ channel, pauses }: WorkerWatch): Promise<void> {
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
    await subscription.seek(new Date(Math.max(0, oldestMs - TRIM_MARGIN_MS)));
  } finally {
    await subscription.close();
  }
}
