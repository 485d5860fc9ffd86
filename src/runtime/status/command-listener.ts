// Carries out the commands on the control topic in one worker.
import { evictOldest } from '../../core/base/bounded.js';
import { minutes, seconds } from '../../core/base/options.js';
import { endsWithin } from '../../core/base/waits.js';
import { formatMessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Timer } from '../../ports/clock.js';
import { STALL_GRACE_MS } from '../../system/stall-registry.js';
import type { StartPlan } from '../plan/start-checks.js';
import { unblock } from './handler-controls.js';
import { identityOf, type ObservedRunner } from './observed-runner.js';
import { PauseState } from './pause-state.js';
import type { Command, Confirmation } from './report-types.js';
import { CONTROL_TOPIC, decodeCommand, identityKey } from './status-messages.js';
import { TopicFollower, withRemedy } from './topic-follower.js';

const START_WAIT_MS = seconds(5);
/** After a disconnect, a key may be blocked by another message than the operator saw. */
const UNBLOCK_EXPIRY_MS = minutes(1);
const MAX_CONFIRMATIONS = 20;

export class CommandListener {
  /** Resolves when the pauses are known, or after 5 s. Never rejects. */
  readonly ready: Promise<void>;
  readonly #options: StartPlan['options'];
  readonly #topic: string;
  readonly #runners: () => readonly ObservedRunner[];
  readonly #onChange: () => void;
  readonly #pauses: PauseState = new PauseState();
  readonly #confirmations: Map<string, Confirmation> = new Map();
  readonly #controlTopicReader: TopicFollower;
  /** The reader reconnects by itself, so only the transport's stalls show that it is cut off. */
  readonly #stalls: Map<Timer, Error | undefined> = new Map();
  #hasWarned = false;
  #isClosed = false;

  /** @param onChange called when there is news for the next report. */
  constructor({ options, fullName }: StartPlan, runners: () => readonly ObservedRunner[], onChange: () => void) {
    const { transport, clock } = options;
    this.#options = options;
    this.#topic = fullName(CONTROL_TOPIC);
    this.#runners = runners;
    this.#onChange = onChange;
    this.#controlTopicReader = new TopicFollower({
      transport,
      clock,
      topic: this.#topic,
      start: () => 'earliest',
      onMessage: (message, isLive) => this.#onMessage(message, isLive),
      onState: (error) => (error === undefined ? this.#onCaughtUp() : this.#warn()),
    });
    this.ready = endsWithin(clock, this.#controlTopicReader.firstResult, START_WAIT_MS).then(() => this.#warn());
  }

  /** Why the worker does not receive commands. */
  get error(): string | undefined {
    const { isLive, error } = this.#controlTopicReader;
    if (isLive) return [...this.#stalls.values()].find((stalled) => stalled !== undefined)?.message;
    return error?.message ?? `the broker did not answer within ${START_WAIT_MS / 1_000} s`;
  }

  get confirmations(): Confirmation[] {
    return [...this.#confirmations.values()];
  }

  /** Call it before new runners start. */
  applyPauses(): void {
    for (const runner of this.#runners()) runner.setSharedPause(this.#pauses.of(identityOf(runner.plan)) !== undefined);
  }

  /** Warns if a stall of the control topic lasts. @returns the function that ends the stall. */
  stalled(error: Error): () => void {
    if (this.#isClosed) return () => undefined;
    const grace = this.#options.clock.setTimer(STALL_GRACE_MS, () => {
      this.#stalls.set(grace, withRemedy(error));
      this.#warn();
    });
    this.#stalls.set(grace, undefined);
    return () => {
      grace.cancel();
      if (this.#stalls.delete(grace)) this.#logRecovery();
    };
  }

  close(): Promise<void> {
    this.#isClosed = true;
    for (const grace of this.#stalls.keys()) grace.cancel();
    this.#stalls.clear();
    return this.#controlTopicReader.close();
  }

  #onMessage({ id, payload }: ReceivedMessage, isLive: boolean): void {
    const command = decodeCommand(payload);
    if (command === undefined) {
      const fields = { topic: this.#topic, messageId: formatMessageId(id) };
      if (isLive) this.#options.logger.warn('ignored a control message that is invalid or has a newer format', fields);
      return;
    }
    this.#pauses.apply(command);
    // Replaying the history must neither repeat a skip nor lift a pause for a moment.
    if (isLive) this.#execute(command);
  }

  #execute(command: Command): void {
    const { clock, logger } = this.#options;
    const { id: commandId, action, handler, atMs } = command;
    const runner = this.#runners().find(({ plan }) => identityKey(identityOf(plan)) === identityKey(command));
    if (runner === undefined || this.#confirmations.has(commandId)) return;
    if ('keys' in command && clock.now() - atMs > UNBLOCK_EXPIRY_MS) {
      logger.warn('ignored an expired operator command; check the clocks if it is new', { action, handler, commandId });
      return;
    }
    this.applyPauses();
    const isUnblock = command.action === 'release' || command.action === 'skip';
    const unblocked = isUnblock ? unblock(runner, command.action, command.keys) : 0;
    const detail = command.action === 'pause' ? { reason: command.reason } : isUnblock && { unblocked };
    logger.info('operator command applied', { action, handler, commandId, ...detail });
    this.#confirmations.set(commandId, { commandId, unblocked });
    evictOldest(this.#confirmations, MAX_CONFIRMATIONS);
    this.#onChange();
  }

  #onCaughtUp(): void {
    this.#logRecovery();
    this.applyPauses();
    this.#onChange();
  }

  #logRecovery(): void {
    if (!this.#hasWarned || this.error !== undefined) return;
    this.#hasWarned = false;
    this.#options.logger.info('the pause state is readable again', { topic: this.#topic });
  }

  #warn(): void {
    const { error } = this;
    if (error === undefined || this.#hasWarned || this.#isClosed) return;
    this.#hasWarned = true;
    const message = 'cannot read the pause state; handlers run although an operator may have paused them';
    this.#options.logger.warn(message, { topic: this.#topic, error });
  }
}
