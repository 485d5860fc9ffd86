// A subscription wrapper that receives an exact number of messages or asserts that none arrive.
import type { ReceivedMessage } from '../../../core/message/message.js';
import type { MessageId } from '../../../core/message/message-id.js';
import type { Transaction } from '../../../ports/transaction.js';
import type { Subscription } from '../../../ports/transport.js';
import { ConformanceFailure, expectEqual, payloadText, payloadTexts } from './expectations.js';

/** Waits in real or virtual time, whichever the harness uses. */
interface PromiseWaiter {
  readonly timeoutMs: number;
  until<T>(promise: Promise<T>, what: string): Promise<T>;
  comes(promise: Promise<unknown>, withinMs: number): Promise<boolean>;
}

/** How long to wait before concluding that no message will arrive. */
const NO_MESSAGE_WAIT_MS = 250;

export class TestSubscription {
  /** The underlying subscription. */
  readonly port: Subscription;
  readonly #waiter: PromiseWaiter;

  constructor(waiter: PromiseWaiter, port: Subscription) {
    this.#waiter = waiter;
    this.port = port;
  }

  /** The next message. */
  async takeOne(): Promise<ReceivedMessage> {
    const [message] = await this.take(1);
    if (message === undefined) throw new ConformanceFailure('no message was received');
    return message;
  }

  /** The next `count` messages, in the order of their arrival. */
  async take(count: number): Promise<readonly ReceivedMessage[]> {
    const [taken = []] = await receiveFromSubscriptions(this.#waiter, [this], count);
    return taken;
  }

  /** Asserts that no message arrives. */
  async expectQuiet(forMs = NO_MESSAGE_WAIT_MS): Promise<void> {
    const message = await this.#receiveWithin(forMs);
    if (message === undefined) return;
    throw new ConformanceFailure(`expected no message, got ${payloadText(message)} (count ${message.redeliveryCount})`);
  }

  /** Receives messages up to and including the one with this payload. */
  async takeThrough(text: string): Promise<readonly ReceivedMessage[]> {
    const taken: ReceivedMessage[] = [];
    for (;;) {
      const message = await this.takeOne();
      taken.push(message);
      if (payloadText(message) === text) return taken;
    }
  }

  /** Receives messages until none arrives for `NO_MESSAGE_WAIT_MS`. */
  async takeUntilQuiet(): Promise<readonly ReceivedMessage[]> {
    const taken: ReceivedMessage[] = [];
    for (;;) {
      const message = await this.#receiveWithin(NO_MESSAGE_WAIT_MS);
      if (message === undefined) return taken;
      taken.push(message);
    }
  }

  /** Asserts that the next messages have these payloads, in order, and returns the messages. */
  async expectTexts(...texts: readonly string[]): Promise<readonly ReceivedMessage[]> {
    const messages = await this.take(texts.length);
    expectEqual(payloadTexts(messages), texts, 'the received messages');
    return messages;
  }

  async acknowledge(...messages: readonly (ReceivedMessage | undefined)[]): Promise<void> {
    await this.#waiter.until(this.port.acknowledge(idsOf(messages)), 'an acknowledgement');
  }

  /** Acknowledges the messages in `transaction`. */
  async acknowledgeIn(transaction: Transaction, ...messages: readonly (ReceivedMessage | undefined)[]): Promise<void> {
    await this.#waiter.until(
      this.port.acknowledge(idsOf(messages), { transaction }),
      'an acknowledgement in a transaction',
    );
  }

  async acknowledgeCumulative(message: ReceivedMessage | undefined): Promise<void> {
    const [id] = idsOf([message]);
    if (id !== undefined) await this.#waiter.until(this.port.acknowledgeCumulative(id), 'a cumulative acknowledgement');
  }

  async acknowledgeCumulativeIn(transaction: Transaction, message: ReceivedMessage | undefined): Promise<void> {
    const [id] = idsOf([message]);
    if (id === undefined) return;
    const acknowledging = this.port.acknowledgeCumulative(id, { transaction });
    await this.#waiter.until(acknowledging, 'a cumulative acknowledgement in a transaction');
  }

  async redeliver(...messages: readonly (ReceivedMessage | undefined)[]): Promise<void> {
    await this.#waiter.until(this.port.redeliver(idsOf(messages)), 'a request for redelivery');
  }

  async seek(to: MessageId | Date | 'earliest' | 'latest'): Promise<void> {
    await this.#waiter.until(this.port.seek(to), 'a seek');
  }

  async close(): Promise<void> {
    await this.#waiter.until(this.port.close(), 'closing a subscription');
  }

  async #receiveWithin(ms: number): Promise<ReceivedMessage | undefined> {
    const end = new AbortController();
    const receiving = this.port.receive(end.signal);
    await this.#waiter.comes(receiving, ms);
    end.abort();
    return receiving;
  }
}

/** Receives `count` messages in total and returns them grouped by subscription. */
export async function receiveFromSubscriptions(
  waiter: PromiseWaiter,
  subscriptions: readonly TestSubscription[],
  count: number,
): Promise<readonly (readonly ReceivedMessage[])[]> {
  const end = new AbortController();
  const taken = subscriptions.map((): ReceivedMessage[] => []);
  const total = (): number => taken.reduce((sum, messages) => sum + messages.length, 0);
  const takeAll = async ({ port }: TestSubscription, into: ReceivedMessage[]): Promise<void> => {
    for (;;) {
      const message = await port.receive(end.signal);
      if (message === undefined) return;
      into.push(message);
      if (total() >= count) end.abort();
    }
  };
  if (count === 0) end.abort();
  const taking = Promise.all(subscriptions.map((subscription, i) => takeAll(subscription, taken[i] ?? [])));
  // Keeps waiting while messages arrive: a busy broker is slow, but not stalled.
  let came = false;
  for (let before = -1; !came && total() > before;) {
    before = total();
    came = await waiter.comes(taking, waiter.timeoutMs);
  }
  end.abort();
  await taking;
  if (came && total() === count) return taken;
  const got = taken.map((messages) => `[${payloadTexts(messages).slice(0, 20).join(', ')}]`).join(' and ');
  throw new ConformanceFailure(
    `expected ${count} messages, got ${total()} and then none for ${waiter.timeoutMs} ms: ${got}`,
  );
}

function idsOf(messages: readonly (ReceivedMessage | undefined)[]): MessageId[] {
  return messages.map((message) => {
    if (message === undefined) throw new ConformanceFailure('a message required by this case was not received');
    return message.id;
  });
}
