// One run of `publishes`: performs a plan's steps, ends every fault, and reads what the broker has stored.
import { setTimeout as sleep } from 'node:timers/promises';
import type { Publisher, TransportError } from '../../../src/index.js';
import type { Transaction } from '../../../src/ports/transaction.js';
import { WireClient, type WireConsumer } from '../../../src/wire.js';
import { publishViolations, type PublishRecord, type StoredMessage } from './publishes-checks.js';
import type { NewClient, PublishingClient } from './publishes-clients.js';
import type { PublishesPlace } from './publishes-places.js';
import { publishesPlan, type PlannedPublish, type Step } from './publishes-plan.js';

/** How long publishes may take to settle, and messages to arrive, once all faults have ended. */
const PATIENCE_MS = 45_000;
/** A payload repeats its publish's index in this many characters. */
const INDEX_WIDTH = 5;
const END_KEY = 'end';

export interface PublishTotals {
  resolved: number;
  failed: number;
  committed: number;
}

interface OpenTransaction {
  readonly transaction: Transaction;
  readonly record: NonNullable<PublishRecord['transaction']>;
}

/** Returns the violations. */
export async function runPublishes(
  seed: number,
  place: PublishesPlace,
  newClient: NewClient,
  totals: PublishTotals = { resolved: 0, failed: 0, committed: 0 },
): Promise<readonly string[]> {
  const plan = publishesPlan(seed);
  const topic = await place.newTopic(plan.partitions);
  const checker = new WireClient({ serviceUrl: place.directUrl });
  const client = newClient(place.faultyUrl, plan, place.proxy.port);
  try {
    const consumer = await checker.subscribe({ topics: [topic], subscription: 'check', type: 'exclusive' });
    const run = new PublishesRun(place, client, topic, await client.open(topic));
    await run.perform(plan.steps);
    const stored = await readToEnd(checker, consumer, topic);
    for (const { result, transaction } of run.records) {
      totals[result === 'resolved' ? 'resolved' : 'failed'] += 1;
      if (transaction?.outcome === 'committed') totals.committed += 1;
    }
    return [...run.violations, ...publishViolations(run.records, stored)];
  } finally {
    place.proxy.heal();
    await Promise.all([endsInTime(client.close()), checker.close()]);
  }
}

class PublishesRun {
  readonly records: PublishRecord[] = [];
  readonly violations = new Set<string>();
  readonly #place: PublishesPlace;
  readonly #client: PublishingClient;
  readonly #topic: string;
  readonly #pendingCalls: Promise<unknown>[] = [];
  #publisher: Publisher;
  #faultEnded: Promise<void> = Promise.resolve();

  constructor(place: PublishesPlace, client: PublishingClient, topic: string, publisher: Publisher) {
    this.#place = place;
    this.#client = client;
    this.#topic = topic;
    this.#publisher = publisher;
  }

  async perform(steps: readonly Step[]): Promise<void> {
    for (const step of steps) {
      await this.#perform(step);
      const exceeded = this.#client.checkMemory();
      if (exceeded !== undefined) this.violations.add(exceeded);
    }
    await this.#endFaults();
    if (!(await endsInTime(Promise.all(this.#pendingCalls)))) this.violations.add('a call never settled');
  }

  async #perform(step: Step): Promise<void> {
    const { proxy } = this.#place;
    switch (step.kind) {
      case 'publish':
        for (const planned of step.publishes) this.#publish(planned);
        return;
      case 'transaction':
        return this.#runTransaction(step);
      case 'wait':
        return sleep(step.ms);
      case 'cut':
        proxy.cutAfter(step.direction, step.afterBytes);
        return;
      case 'settle':
        await endsInTime(Promise.all(this.#pendingCalls));
        // Leave the turn in which publishes may be failing.
        return sleep(0);
      case 'reopen':
        return this.#reopen();
      case 'freeze':
      case 'refuse':
        await this.#faultEnded;
        proxy[step.kind]();
        if (step.kind === 'refuse') proxy.reset();
        this.#faultEnded = sleep(step.ms).then(() => proxy.heal());
    }
  }

  async #endFaults(): Promise<void> {
    await this.#faultEnded;
    this.#place.proxy.heal();
  }

  #publish({ key, bytes: size, isDelayed, sequenceIdJump }: PlannedPublish, within?: OpenTransaction): void {
    const bytes = size === 'chunked' ? this.#client.chunkedBytes : size;
    const payload = Buffer.alloc(bytes, String(this.records.length).padStart(INDEX_WIDTH));
    const record: PublishRecord = { key, bytes, transaction: within?.record, result: 'pending', callsWhenSettled: 0 };
    this.records.push(record);
    const message = { payload, key, properties: {}, deliverAtMs: isDelayed ? Date.now() + 20 : undefined };
    const sequenceId = this.#publisher.nextSequenceId() + sequenceIdJump;
    const receipt = this.#publisher.publish(message, sequenceId, within && { transaction: within.transaction });
    payload.fill(0);
    const settle = (result: PublishRecord['result']): void =>
      void Object.assign(record, { result, callsWhenSettled: this.records.length });
    this.#pendingCalls.push(
      receipt.then(
        () => settle('resolved'),
        (error: unknown) => settle(error as TransportError),
      ),
    );
  }

  async #runTransaction({ publishes, end, timeoutMs }: Extract<Step, { kind: 'transaction' }>): Promise<void> {
    const transaction = await this.#client.transport.newTransaction?.({ timeoutMs }).catch(() => undefined);
    // Leave the turn in which earlier publishes may be failing.
    await sleep(0);
    const within: OpenTransaction | undefined = transaction && { transaction, record: { outcome: 'unknown' } };
    for (const planned of publishes) this.#publish(planned, planned.joins ? within : undefined);
    if (within === undefined) return;
    const { record } = within;
    this.#pendingCalls.push(
      within.transaction[end]().then(
        () => (record.outcome = end === 'commit' ? 'committed' : 'aborted'),
        (error: unknown) => {
          if ((error as TransportError).code === 'TRANSACTION_ABORTED') record.outcome = 'aborted';
        },
      ),
    );
  }

  /** Closes twice at once. Neither call may resolve while a publish is pending. */
  async #reopen(): Promise<void> {
    const closing = [this.#publisher.close(), this.#publisher.close()].map((call) => call.catch(() => undefined));
    await endsInTime(Promise.race(closing));
    await sleep(0);
    if (this.records.some(({ result }) => result === 'pending')) {
      this.violations.add('close() resolved while publishes were pending');
    }
    await endsInTime(Promise.all(closing));
    await this.#endFaults();
    // The broker may not have noticed yet that the previous holder of the name is gone.
    for (let attempt = 1; ; attempt++) {
      try {
        this.#publisher = await this.#client.open(this.#topic);
        return;
      } catch (error) {
        if (!(error as TransportError).retriable || attempt === 100) throw error;
        await sleep(50);
      }
    }
  }
}

/** Publishes an end marker to each partition, and returns the messages before the markers. */
async function readToEnd(checker: WireClient, consumer: WireConsumer, topic: string): Promise<StoredMessage[]> {
  let markers = 0;
  const publisher = await checker.publisher(topic, { routing: () => markers });
  for (; markers < publisher.topics().length; markers++) {
    await publisher.publish({ payload: null, key: END_KEY, properties: {} });
  }
  const stored: StoredMessage[] = [];
  while (markers > 0) {
    const message = await consumer.receive(AbortSignal.timeout(PATIENCE_MS));
    if (message === undefined) throw new Error(`the topic delivers nothing after ${stored.length} messages`);
    if (message.key === END_KEY) {
      markers -= 1;
      continue;
    }
    const payload = Buffer.from(message.payload ?? []);
    const label = payload.toString('latin1', 0, INDEX_WIDTH);
    const isIntact = payload.equals(Buffer.alloc(payload.length, label));
    stored.push({ index: Number(label), bytes: payload.length, isIntact });
  }
  return stored;
}

async function endsInTime(call: Promise<unknown>): Promise<boolean> {
  const ended = new AbortController();
  try {
    return await Promise.race([call.then(() => true), sleep(PATIENCE_MS, false, { signal: ended.signal })]);
  } finally {
    ended.abort();
  }
}
