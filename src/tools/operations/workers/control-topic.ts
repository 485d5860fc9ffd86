// Writes commands to the control topic, and decides how many of them its subscription retains.
import { isQuotaExceeded } from '../../../core/base/error-subcodes.js';
import { TransportError, toError } from '../../../core/base/errors.js';
import { hours } from '../../../core/base/options.js';
import type { OperatorCommand } from '../../../handlers/status/report-types.js';
import { CONTROL_SUBSCRIPTION, CONTROL_TOPIC, encodeCommand } from '../../../handlers/status/status-messages.js';
import { withProvisioningHint } from '../../../handlers/status/topic-follower.js';
import type { StatusChannel, WorkerStatusWatcher } from './worker-status-watcher.js';

/** Covers wrong clocks, and workers that must still read a resume after a disconnect. */
const EXTRA_COMMAND_RETENTION_MS = hours(24);

/**
 * @param onReplaceBacklog called before a step that must not be interrupted.
 * @returns whether a new backlog, which starts with copies of the pauses, has replaced the old one.
 * @throws TransportError
 */
export async function publishCommand(
  watch: WorkerStatusWatcher,
  command: OperatorCommand,
  onReplaceBacklog?: () => void,
): Promise<boolean> {
  try {
    await publish(watch.channel, [command]);
    return false;
  } catch (thrown) {
    const error = toError(thrown);
    if (!isQuotaExceeded(error)) throw withProvisioningHint(error);
    onReplaceBacklog?.();
    await publishInNewBacklog(watch, command);
    return true;
  }
}

/**
 * Retains every current pause, and lets the broker delete the commands that precede them. This also saves the pauses
 * that a killed command has released, unless the broker has deleted them.
 */
export function trimControlTopic({ channel, pauses }: WorkerStatusWatcher): Promise<void> {
  const oldestMs = Math.min(channel.clock.now(), ...pauses.list().map(({ atMs }) => atMs));
  return retainFrom(channel, new Date(Math.max(0, oldestMs - EXTRA_COMMAND_RETENTION_MS)));
}

/** The backlog that retains the pauses has exceeded a quota, so it is replaced by new copies of them. */
async function publishInNewBacklog({ channel, pauses }: WorkerStatusWatcher, command: OperatorCommand): Promise<void> {
  try {
    await retainFrom(channel, 'latest');
    await publish(channel, [...pauses.list().map((pause) => ({ ...pause, action: 'pause' as const })), command]);
  } catch (cause) {
    const { message } = toError(cause);
    await retainFrom(channel, 'earliest').catch(() => {
      const names = pauses.list().map(({ handler }) => handler);
      if (names.length === 0) return;
      const text = `${message}; the broker may delete the stored pauses, so pause these handlers again: ${names.join(', ')}`;
      throw new TransportError('BROKER_ERROR', text, { retriable: true, cause });
    });
    if (!isQuotaExceeded(cause)) throw cause;
    const text = `${message}; raise this topic's quota with "pulsar-admin topicPolicies set-backlog-quota"`;
    throw new TransportError('BROKER_ERROR', text, { retriable: false, cause });
  }
}

async function publish({ transport, fullName }: StatusChannel, commands: readonly OperatorCommand[]): Promise<void> {
  const publisher = await transport.publisher(fullName(CONTROL_TOPIC), { initialSubscription: CONTROL_SUBSCRIPTION });
  try {
    for (const command of commands) await publisher.publish(encodeCommand(command), publisher.nextSequenceId());
  } finally {
    await publisher.close().catch(() => undefined);
  }
}

async function retainFrom({ transport, fullName }: StatusChannel, start: Date | 'earliest' | 'latest'): Promise<void> {
  const subscription = await transport.subscribe({
    topics: [fullName(CONTROL_TOPIC)],
    subscription: CONTROL_SUBSCRIPTION,
    consumerName: CONTROL_SUBSCRIPTION,
    type: 'shared',
    initialPosition: 'earliest',
    prefetch: 0,
  });
  try {
    await subscription.seek(start);
  } finally {
    await subscription.close();
  }
}
