// Nacks are sent in spaced bursts, because each nack restarts the official client's single redelivery timer.
import { FakeClock } from 'pulsework/testing';
import { expect, it } from 'vitest';
import {
  MIN_FLUSH_INTERVAL_MS,
  NEGATIVE_ACK_DELAY_MS,
  NegativeAckQueue,
} from '../../../../src/pulsar/official/negative-ack-queue.js';
import { ScriptedId } from '../../../support/pulsar-client/scripted-id.js';
import { NackTracker } from '../../../support/pulsar-client/nack-tracker.js';

const idOf = (entryId: number): ScriptedId => new ScriptedId({ entryId });

function world() {
  const clock = new FakeClock();
  const begunMs = clock.now();
  const backAtMs = new Map<number, number>();
  const tracker = new NackTracker(
    NEGATIVE_ACK_DELAY_MS,
    (ids) => {
      for (const { fields } of ids) backAtMs.set(fields.entryId, clock.now() - begunMs);
    },
    clock,
  );
  const handedOver: string[] = [];
  const queue = new NegativeAckQueue(clock, (entry, id) => {
    handedOver.push(entry);
    tracker.add(id as ScriptedId);
  });
  return { clock, tracker, queue, backAtMs, handedOver };
}

// Y-25: with the official client the only way to ask for redelivery is its own negative acknowledgement.
it('the nack queue gets each message redelivered within 250 ms when a nack arrives every 10 ms', async () => {
  const { clock, queue, backAtMs } = world();
  for (let i = 0; i < 300; i++) {
    void queue.add(`1:${i}`, idOf(i));
    await clock.advanceBy(10);
  }
  const early = [...backAtMs].filter(([, atMs]) => atMs < 3_000);
  expect(early.length).toBeGreaterThan(270);
  await clock.advanceBy(250);
  const waits = [...backAtMs].map(([i, atMs]) => atMs - i * 10);
  expect([waits.length, Math.max(...waits) < 250, Math.min(...waits) >= NEGATIVE_ACK_DELAY_MS]).toEqual([
    300,
    true,
    true,
  ]);
});

it('without the nack queue, the official client redelivers nothing while a nack arrives every 10 ms', async () => {
  const { clock, tracker, backAtMs } = world();
  for (let i = 0; i < 300; i++) {
    tracker.add(idOf(i));
    await clock.advanceBy(10);
  }
  expect(backAtMs.size).toBe(0);
});

it("the nack flush interval exceeds the official client's nack timer tick, and the client's nack delay is a multiple of 3, >= 100 ms", () => {
  expect(MIN_FLUSH_INTERVAL_MS).toBeGreaterThan(NEGATIVE_ACK_DELAY_MS / 3 + 10);
  expect(NEGATIVE_ACK_DELAY_MS % 3).toBe(0);
  expect(NEGATIVE_ACK_DELAY_MS).toBeGreaterThanOrEqual(100);
});

it('nacks from one event loop turn reach the official client together, once per entry, and their promises then resolve', async () => {
  const { clock, queue, handedOver } = world();
  let handed = 0;
  for (const entry of ['1:0', '1:1', '1:0']) {
    void queue.add(entry, idOf(Number(entry.slice(2)))).then(() => (handed += 1));
  }
  expect(handedOver).toEqual([]);
  await clock.advanceBy(0);
  expect([handedOver, handed]).toEqual([['1:0', '1:1'], 3]);
});

it("forget() removes an entry's queued nack before it reaches the official client (R7)", async () => {
  const { clock, queue, handedOver } = world();
  const requests = [queue.add('1:0', idOf(0)), queue.add('1:1', idOf(1))];
  queue.cancelNack('1:0');
  await clock.advanceBy(0);
  await Promise.all(requests);
  expect(handedOver).toEqual(['1:1']);
});

it('clearing the nack queue drops queued nacks but accepts later ones', async () => {
  const { clock, queue, handedOver } = world();
  const first = queue.add('1:0', idOf(0));
  queue.clear();
  const second = queue.add('1:1', idOf(1));
  await clock.advanceBy(0);
  await Promise.all([first, second]);
  expect(handedOver).toEqual(['1:1']);
});

it('closing the nack queue resolves queued nacks without passing them to the client', async () => {
  const { clock, queue, handedOver } = world();
  const request = queue.add('1:0', idOf(0));
  queue.close();
  await Promise.all([request, queue.add('1:1', idOf(1))]);
  await clock.advanceBy(1_000);
  expect(handedOver).toEqual([]);
});

it('setting the system clock back does not delay a nack', async () => {
  const { clock, queue, handedOver } = world();
  void queue.add('1:0', idOf(0));
  await clock.advanceBy(0);
  clock.now = () => 0;
  void queue.add('1:1', idOf(1));
  await clock.advanceBy(MIN_FLUSH_INTERVAL_MS);
  expect(handedOver).toEqual(['1:0', '1:1']);
});
