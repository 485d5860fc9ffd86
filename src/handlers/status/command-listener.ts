// Carries out the commands on the control topic in one worker.
import { evictOldest } from '../../core/base/bounded.js';
import { minutes, seconds } from '../../core/base/options.js';
import { endsWithin } from '../../core/base/async/waits.js';
import { formatMessageId } from '../../core/message/message-id.js';
import type { ReceivedMessage } from '../../core/message/message.js';
import type { Timer } from '../../ports/clock.js';
import { LimitedLogger } from '../../reporting/limited-logger.js';
import { STALL_GRACE_MS } from '../../reporting/stall-registry.js';
import { readerTransportOf } from '../base/reader-transport.js';
import type { StartPlan } from '../plan/start-checks.js';
import { unblock } from './handler-controls.js';
import { handlerIdentityOf, isSameHandler, isSameSubscription } from './handler-identity.js';
import type { ObservedRunner } from './observed-runner.js';
import { PauseState } from './pause-state.js';
import type { OperatorCommand, CommandConfirmation } from './report-types.js';
import { CONTROL_PREFETCH, CONTROL_TOPIC, decodeCommand } from './status-messages.js';
import { TopicFollower, withProvisioningHint } from './topic-follower.js';

const INITIAL_READ_TIMEOUT_MS = seconds(5);
/** After a disconnect, a key may be blocked by another message than the operator saw. */
const UNBLOCK_COMMAND_MAX_AGE_MS = minutes(1);
const MAX_COMMAND_CONFIRMATIONS = 20;

export class CommandListener {
  /** Resolves when the pauses are known, or after 5 s. Never rejects. */
  readonly pausesLoadedPromise: Promise<void>;
  readonly #options: StartPlan['options'];
  readonly #controlTopic: string;
  readonly #runners: () => readonly ObservedRunner[];
  readonly #onStatusChanged: () => void;
  readonly #pauses: PauseState;
  /** For the lines that a producer of the control topic can cause at will. */
  readonly #limitedLogger: LimitedLogger;
  readonly #confirmationByCommandId: Map<string, CommandConfirmation> = new Map();
  readonly #controlTopicReader: TopicFollower;
  /** The reader reconnects by itself, so only the transport's stalls show that it is cut off. */
  readonly #stallErrorByGraceTimer: Map<Timer, Error | undefined> = new Map();
  #hasWarnedOfReadError = false;
  #isClosed = false;

  /** @param onChange called when there is news for the next report. */
  constructor({ options, plans, fullName }: StartPlan, runners: () => readonly ObservedRunner[], onChange: () => void) {
    const { transport, clock, logger } = options;
    this.#options = options;
    this.#controlTopic = fullName(CONTROL_TOPIC);
    this.#runners = runners;
    this.#onStatusChanged = onChange;
    this.#limitedLogger = new LimitedLogger({ logger, clock, maxRepeats: 3, windowMs: minutes(1) });
    this.#pauses = new PauseState((pause) =>
      [...plans, ...runners().map(({ plan }) => plan)].some((plan) =>
        isSameSubscription(handlerIdentityOf(plan), pause),
      ),
    );
    this.#controlTopicReader = new TopicFollower({
      transport: readerTransportOf(transport),
      clock,
      topic: this.#controlTopic,
      prefetch: CONTROL_PREFETCH,
      getStartPosition: () => {
        this.#pauses.beginReplay();
        return 'earliest';
      },
      onMessage: (message, isLive) => this.#onMessage(message, isLive),
      onCaughtUpOrFailed: (error) => (error === undefined ? this.#onCaughtUp() : this.#warnOfReadError()),
    });
    this.pausesLoadedPromise = endsWithin(
      clock,
      this.#controlTopicReader.firstCatchUpOrFailure,
      INITIAL_READ_TIMEOUT_MS,
    ).then(() => this.#warnOfReadError());
  }

  /** Why the worker does not receive commands. */
  get readErrorMessage(): string | undefined {
    const { isCaughtUp, error } = this.#controlTopicReader;
    if (isCaughtUp) return [...this.#stallErrorByGraceTimer.values()].find((stalled) => stalled !== undefined)?.message;
    return error?.message ?? `the broker did not answer within ${INITIAL_READ_TIMEOUT_MS / 1_000} s`;
  }

  get confirmations(): CommandConfirmation[] {
    return [...this.#confirmationByCommandId.values()];
  }

  /** Call it before new runners start. */
  applyPauses(): void {
    for (const runner of this.#runners()) {
      runner.setAllWorkersPause(this.#pauses.findPause(handlerIdentityOf(runner.plan)) !== undefined);
    }
  }

  /** Warns if a stall of the control topic lasts. @returns the function that ends the stall. */
  trackControlTopicStall(error: Error): () => void {
    if (this.#isClosed) return () => undefined;
    const grace = this.#options.clock.setTimer(STALL_GRACE_MS, () => {
      this.#stallErrorByGraceTimer.set(grace, withProvisioningHint(error));
      this.#warnOfReadError();
    });
    this.#stallErrorByGraceTimer.set(grace, undefined);
    return () => {
      grace.cancel();
      if (this.#stallErrorByGraceTimer.delete(grace)) this.#logReadRecovery();
    };
  }

  close(): Promise<void> {
    this.#isClosed = true;
    this.#limitedLogger.close();
    for (const grace of this.#stallErrorByGraceTimer.keys()) grace.cancel();
    this.#stallErrorByGraceTimer.clear();
    return this.#controlTopicReader.close();
  }

  #onMessage({ id, payload }: ReceivedMessage, isLive: boolean): void {
    const command = decodeCommand(payload);
    if (command === undefined) {
      const fields = { topic: this.#controlTopic, messageId: formatMessageId(id) };
      if (isLive) this.#limitedLogger.warn('ignored a control message that is invalid or has a newer format', fields);
      return;
    }
    const isNew = this.#pauses.apply(command);
    // Replaying the history must neither repeat a skip nor lift a pause for a moment.
    if (isLive && isNew) this.#execute(command);
  }

  #execute(command: OperatorCommand): void {
    const { clock, logger } = this.#options;
    const { id: commandId, action, handler, atMs } = command;
    const runner =
      this.#runners().find(({ plan }) => isSameHandler(handlerIdentityOf(plan), command)) ??
      this.#runners().find(({ plan }) => isSameSubscription(handlerIdentityOf(plan), command));
    if (runner === undefined) return;
    const isUnblock = action !== 'pause' && action !== 'resume';
    if (isUnblock && clock.now() - atMs > UNBLOCK_COMMAND_MAX_AGE_MS) {
      this.#limitedLogger.warn('ignored an expired operator command; check the clocks if it is new', {
        action,
        handler,
        commandId,
      });
      return;
    }
    this.applyPauses();
    const unblocked = unblock(runner, command);
    const detail = command.action === 'pause' ? { reason: command.reason } : isUnblock && { unblocked };
    logger.info('operator command applied', { action, handler, commandId, ...detail });
    this.#confirmationByCommandId.set(commandId, { commandId, unblocked });
    evictOldest(this.#confirmationByCommandId, MAX_COMMAND_CONFIRMATIONS);
    this.#onStatusChanged();
  }

  #onCaughtUp(): void {
    this.#logReadRecovery();
    this.applyPauses();
    this.#onStatusChanged();
  }

  #logReadRecovery(): void {
    if (!this.#hasWarnedOfReadError || this.readErrorMessage !== undefined) return;
    this.#hasWarnedOfReadError = false;
    this.#options.logger.info('the pause state is readable again', { topic: this.#controlTopic });
  }

  #warnOfReadError(): void {
    const { readErrorMessage } = this;
    if (readErrorMessage === undefined || this.#hasWarnedOfReadError || this.#isClosed) return;
    this.#hasWarnedOfReadError = true;
    const message = 'cannot read the pause state; handlers run although an operator may have paused them';
    this.#options.logger.warn(message, { topic: this.#controlTopic, error: readErrorMessage });
  }
}
