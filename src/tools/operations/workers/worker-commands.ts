// Sends a command to all workers of a handler, and collects their confirmations.
import { randomUUID } from 'node:crypto';
import { ConfigurationError, TransportError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { endsWithin } from '../../../core/base/async/waits.js';
import type { SubscriptionSpec } from '../../../core/message/subscription-spec.js';
import { isSameHandler } from '../../../handlers/status/handler-identity.js';
import type { OperatorCommand, CommandAction, HandlerIdentity } from '../../../handlers/status/report-types.js';
import { MAX_PAUSE_REASON_LENGTH, REPORT_INTERVAL_MS } from '../../../handlers/status/status-messages.js';
import { publishCommand, trimControlTopic } from './control-topic.js';
import { isDisconnected, listConsumers, toConsumerCheck, type ConsumerCheck } from './silent-consumers.js';
import type { KnownWorker, WorkerStatusWatcher } from './worker-status-watcher.js';

const STATUS_READ_TIMEOUT_MS = seconds(30);
const CONFIRM_TIMEOUT_MS = seconds(10);
/** A worker that has missed a report, and has no consumer, is taken to have crashed. */
const REPORT_OVERDUE_MS = 1.5 * REPORT_INTERVAL_MS;
const MAX_COMMANDS_BEFORE_TRIM = 100;

export interface CommandResult {
  /** The ids of the workers that have carried out the command. */
  readonly confirmed: readonly string[];
  /** Includes the consumers that belong to no reporting worker, by their names. Omits crashed workers. */
  readonly unconfirmed: readonly { readonly worker: string; readonly reason: string }[];
  /** The number of keys that a `release` or `skip` unblocked. */
  readonly unblocked: number;
  /** Set for the commands that are incomplete unless they reach every consumer. */
  readonly consumerCheck?: ConsumerCheck | undefined;
}

export interface CommandOptions {
  readonly timeoutMs?: number | undefined;
  /** The handler's subscription, if the config has it. */
  readonly spec?: SubscriptionSpec | undefined;
  /** Called before the pauses are stored again under a backlog quota. Ending the process after that can lose them. */
  readonly onReplaceBacklog?: (() => void) | undefined;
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
  { timeoutMs = CONFIRM_TIMEOUT_MS, spec, onReplaceBacklog }: CommandOptions = {},
): Promise<CommandResult> {
  if (request.action === 'pause' && (request.reason?.length ?? 0) > MAX_PAUSE_REASON_LENGTH) {
    throw new ConfigurationError([`the reason of a pause can have at most ${MAX_PAUSE_REASON_LENGTH} characters`]);
  }
  await waitUntilCaughtUp(watch);
  const { clock } = watch.channel;
  const command: OperatorCommand = { ...request, id: randomUUID(), atMs: clock.now() };
  const hadPauses = watch.pauses.list().length > 0;
  const hasNewBacklog = await publishCommand(watch, command, onReplaceBacklog);
  // The command has succeeded, and the next one trims again.
  if (!hasNewBacklog && (hadPauses || watch.readCommandCount >= MAX_COMMANDS_BEFORE_TRIM)) {
    await trimControlTopic(watch).catch(() => undefined);
  }
  const deadlineMs = clock.elapsedMs() + timeoutMs;
  // The caller's next look at the watch must show the new state, also if no worker runs.
  const isPending = (): boolean =>
    !watch.pauses.hasApplied(command) ||
    workersRunningHandler(watch, command).some(
      (worker) => !worker.isMissing && unblockedKeyCount(worker, command) === undefined,
    );
  while (isPending() && clock.elapsedMs() < deadlineMs) {
    await endsWithin(clock, watch.waitForNextMessage(), deadlineMs - clock.elapsedMs());
  }
  return collectResult(watch, command, spec);
}

async function collectResult(
  watch: WorkerStatusWatcher,
  command: OperatorCommand,
  spec: SubscriptionSpec | undefined,
): Promise<CommandResult> {
  const { clock } = watch.channel;
  const needsAllConsumers = command.action === 'pause' || ('keys' in command && 'all' in command.keys);
  const isSilent = (worker: KnownWorker): boolean =>
    unblockedKeyCount(worker, command) === undefined && clock.now() - worker.reportedMs > REPORT_OVERDUE_MS;
  const needsConsumerList = needsAllConsumers || workersRunningHandler(watch, command).some(isSilent);
  const consumers = needsConsumerList ? await listConsumers(watch, command, spec) : undefined;
  const workers = workersRunningHandler(watch, command).filter(
    (worker) => !(isSilent(worker) && isDisconnected(worker, command, consumers)),
  );
  const consumerCheck = needsAllConsumers && consumers ? toConsumerCheck(consumers, workers, command) : undefined;
  return summarizeConfirmations(workers, command, consumerCheck);
}

export function workersRunningHandler(watch: WorkerStatusWatcher, handler: HandlerIdentity): KnownWorker[] {
  return watch.workers().filter(({ report }) => report.handlers.some((each) => isSameHandler(each, handler)));
}

/** Undefined unless the worker has confirmed the command. */
function unblockedKeyCount({ report }: KnownWorker, { id }: OperatorCommand): number | undefined {
  return report.confirmations.find(({ commandId }) => commandId === id)?.unblocked;
}

function summarizeConfirmations(
  workers: readonly KnownWorker[],
  command: OperatorCommand,
  consumerCheck: ConsumerCheck | undefined,
): CommandResult {
  const silent = consumerCheck?.state === 'checked' ? consumerCheck.silentConsumers : [];
  const confirmed = workers.filter((worker) => unblockedKeyCount(worker, command) !== undefined);
  return {
    confirmed: confirmed.map(({ report }) => report.id),
    unconfirmed: workers
      .filter((worker) => !confirmed.includes(worker))
      .map(({ report, isMissing }) => ({
        worker: report.id,
        reason: isMissing ? 'missing' : (report.controlError ?? 'no answer in time'),
      }))
      .concat(silent.map((worker) => ({ worker, reason: 'this consumer reports no status and receives no commands' }))),
    consumerCheck,
    unblocked: confirmed.reduce((sum, worker) => sum + (unblockedKeyCount(worker, command) ?? 0), 0),
  };
}
