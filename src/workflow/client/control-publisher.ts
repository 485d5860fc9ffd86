// Publishes barriers, wake-ups and expired events in the background. The timeout barrier repeats one that does not arrive.
import { minutes } from '../../core/base/options.js';
import { encodeEventPayload, type WorkflowCodec } from '../../core/formats/workflow-codec.js';
import type { MessageProperties } from '../../core/message/properties.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import { OperationStalls } from '../../ports/operation-stalls.js';
import type { WakeUpChannel } from '../../ports/workflow/wake-up-channel.js';
import type { ExtensionContext } from '../../handlers/extension.js';
import type { PendingPublish } from '../../handlers/state/pending-settlement.js';
import { eventTopicName, type EventMessage } from '../events/event-message.js';
import { WAKE_UP_TIME, createBarrierEvent, createReceiptBarrier } from '../storage/events/barrier-event.js';
import { queryOfWakeUp } from '../storage/internal/queries.js';

/** Bounds memory while the broker is unreachable. Further barriers are dropped. */
const MAX_PENDING_PUBLISHES = 10_000;

interface Context extends Pick<ExtensionContext, 'stalls' | 'fullName'> {
  readonly options: Pick<ExtensionContext['options'], 'clock'>;
  readonly publishers: Pick<ExtensionContext['publishers'], 'publishAll' | 'publishPlain'> &
    Partial<Pick<ExtensionContext['publishers'], 'audience'>>;
}

export class ControlPublisher {
  readonly #context: Context;
  readonly #senderId: string;
  readonly #wakeUpChannel: WakeUpChannel | undefined;
  readonly #stalls: OperationStalls;
  readonly #pendingWakeUps: Set<Promise<void>> = new Set();
  #isClosed = false;
  #sentCount = 0;
  #pendingCount = 0;

  constructor(context: Context, senderId: string, wakeUpChannel?: WakeUpChannel) {
    const { options, stalls } = context;
    this.#context = context;
    this.#senderId = senderId;
    this.#wakeUpChannel = wakeUpChannel;
    this.#stalls = new OperationStalls({
      clock: options.clock,
      stalls,
      scope: { kind: 'publish' },
      expiryMs: minutes(2),
    });
  }

  async send(key: WorkflowKey, sentMs: number): Promise<void> {
    await this.#publish(key, {}, createBarrierEvent(key.id, sentMs, this.#nextId()));
  }

  /** @returns whether the broker has confirmed the barrier */
  sendWithReceipt(key: WorkflowKey, callId: string): Promise<boolean> {
    return this.#publish(key, {}, createReceiptBarrier(key.id, callId));
  }

  /** Wakes a worker through the store if it can, and otherwise through the broker. */
  wake(key: WorkflowKey, traceContext: MessageProperties | undefined): void {
    const sending: Promise<void> = this.#sendWakeUp(key, traceContext).finally(() =>
      this.#pendingWakeUps.delete(sending),
    );
    this.#pendingWakeUps.add(sending);
  }

  /** Waits for the calls of `wake`. Without its wake-up, a workflow would wait for the next scan. */
  async drain(): Promise<void> {
    await Promise.allSettled(this.#pendingWakeUps);
  }

  #sendWakeUp(key: WorkflowKey, traceContext: MessageProperties | undefined): Promise<void> {
    // The key of a query names no stored record, so the channel could not check that it was taken.
    if (this.#wakeUpChannel === undefined || queryOfWakeUp(key) !== undefined) {
      return this.publishWakeUp(key, traceContext);
    }
    return this.#wakeUpChannel.send(key, this.#context.options.clock.now(), async (isLate) => {
      // Later, the active context is that of another call.
      if (!this.#isClosed) await this.publishWakeUp(key, isLate ? (traceContext ?? {}) : traceContext);
    });
  }

  /** A wake-up belongs to the trace of the call that caused it. @param traceContext @default the active context */
  async publishWakeUp(key: WorkflowKey, traceContext: MessageProperties | undefined): Promise<void> {
    await this.#publish(key, traceContext, createBarrierEvent(key.id, WAKE_UP_TIME, this.#nextId()));
  }

  #nextId(): string {
    return `${this.#senderId}/${++this.#sentCount}`;
  }

  /** @returns whether the broker has confirmed it */
  publishExpiredEvent(name: string, event: EventMessage, context: MessageProperties | undefined): Promise<boolean> {
    return this.#publish({ name, id: event.id }, context, event, this.#context.publishers.audience?.workflowCodec);
  }

  /** @param codec barriers have no values, so they need none */
  async #publish(
    { name, id }: WorkflowKey,
    traceContext: MessageProperties | undefined,
    event: EventMessage,
    codec?: WorkflowCodec,
  ): Promise<boolean> {
    if (this.#pendingCount >= MAX_PENDING_PUBLISHES) return false;
    const topic = this.#context.fullName(eventTopicName(name));
    const payload = encodeEventPayload(event, codec);
    const message = { payload, key: id, properties: traceContext ?? {} };
    const isRelayed = traceContext !== undefined;
    const publish: PendingPublish = { kind: 'message', topic, message, isRelayed, receipt: undefined };
    this.#pendingCount += 1;
    const { publishers } = this.#context;
    let failure = await publishers.publishAll([publish], undefined);
    // A plugin that requires a caller's context must not stop timeouts.
    if (failure?.kind === 'user-code') failure = await publishers.publishPlain(publish, undefined);
    this.#pendingCount -= 1;
    if (failure === undefined) this.#stalls.clear(topic);
    else {
      this.#stalls.failed(
        topic,
        new Error(`workflow timeouts are delayed until ${topic} accepts messages: ${failure.error.message}`),
      );
    }
    return failure === undefined;
  }

  close(): void {
    this.#isClosed = true;
    this.#stalls.close();
  }
}
