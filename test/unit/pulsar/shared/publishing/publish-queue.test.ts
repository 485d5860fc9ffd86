// Admission of publishes under the limits on pending messages and bytes.
import { expect, it } from 'vitest';
import type { MessageId } from '../../../../../src/core/message/message-id.js';
import { PublishByteBudget, PublishQueue } from '../../../../../src/pulsar/shared/publishing/publish-queue.js';
import { FakeClock } from '../../../../../src/testing/faults/fake-clock.js';

interface Message {
  readonly id: number;
  readonly bytes: number;
}

const NO_RECEIPT = new Promise<MessageId>(() => undefined);

function createQueue(
  maxMessages: number,
  budget: PublishByteBudget,
  onSend?: (message: Message) => void,
  sendTimeoutMs = 1_000,
) {
  const clock = new FakeClock();
  const admitted: number[] = [];
  const queue: PublishQueue<Message> = new PublishQueue<Message>({
    ...{ maxMessages, budget, clock, sendTimeoutMs },
    send: (message) => {
      admitted.push(message.id);
      onSend?.(message);
      return NO_RECEIPT;
    },
    copy: (message) => message,
    onSendTimeout: () => void queue.failWaiting(new Error('timed out')),
  });
  return { queue, admitted, clock };
}

it('queues that share a byte budget wait for each other', async () => {
  const budget = new PublishByteBudget(100);
  const one = createQueue(10, budget);
  const other = createQueue(10, budget);
  void one.queue.publish({ id: 1, bytes: 80 });
  void other.queue.publish({ id: 2, bytes: 80 });
  await other.clock.advanceBy(0);
  expect(other.admitted).toEqual([]);

  one.queue.release(1, 80);
  await other.clock.advanceBy(0);

  expect(other.admitted).toEqual([2]);
  expect(other.clock.pendingTimers).toEqual([]);
});

it('a message larger than the byte limit is sent when nothing else is pending', () => {
  const { queue, admitted } = createQueue(10, new PublishByteBudget(100));

  void queue.publish({ id: 1, bytes: 1_000 });

  expect(admitted).toEqual([1]);
});

it('20,000 waiting messages are admitted without a stack overflow when each fails synchronously', async () => {
  const { queue, admitted, clock } = createQueue(1, new PublishByteBudget(100), ({ id }) => {
    if (id !== 0) queue.release(1, 1);
  });
  for (let id = 0; id < 20_000; id++) void queue.publish({ id, bytes: 1 });

  queue.release(1, 1);
  await clock.advanceBy(0);

  expect(admitted).toHaveLength(20_000);
});

it('a small message that would fit waits behind a large one that does not', async () => {
  const { queue, admitted, clock } = createQueue(10, new PublishByteBudget(100));
  [60, 60, 10].forEach((bytes, id) => void queue.publish({ id, bytes }));
  await clock.advanceBy(0);
  expect(admitted).toEqual([0]);

  queue.release(1, 60);
  await clock.advanceBy(0);

  expect(admitted).toEqual([0, 1, 2]);
});

it('a release sends nothing synchronously, and a new publish does not take the freed room', async () => {
  const { queue, admitted, clock } = createQueue(1, new PublishByteBudget(100));
  for (const id of [0, 1]) void queue.publish({ id, bytes: 1 });

  queue.release(1, 1);
  void queue.publish({ id: 2, bytes: 1 });

  expect(admitted).toEqual([0]);
  await clock.advanceBy(0);
  expect(admitted).toEqual([0, 1]);
});

it('a message times out while another queue holds the budget, and later messages fail with it', async () => {
  const budget = new PublishByteBudget(100);
  void createQueue(10, budget).queue.publish({ id: 0, bytes: 100 });
  const { queue, admitted, clock } = createQueue(10, budget);
  const failed: number[] = [];
  const publish = (id: number) => queue.publish({ id, bytes: 1 }).catch(() => failed.push(id));
  const first = publish(1);
  await clock.advanceBy(999);
  const second = publish(2);
  expect(failed).toEqual([]);

  await clock.advanceBy(1);
  await Promise.all([first, second]);

  expect({ failed, admitted }).toEqual({ failed: [1, 2], admitted: [] });
});

it('queues that wait for a shared byte budget take turns', async () => {
  const budget = new PublishByteBudget(100);
  const busy = createQueue(10, budget);
  const quiet = createQueue(10, budget);
  for (let id = 0; id < 10; id++) void busy.queue.publish({ id, bytes: 50 });
  void quiet.queue.publish({ id: 0, bytes: 50 });

  for (let receipts = 0; receipts < 2; receipts++) {
    busy.queue.release(1, 50);
    await busy.clock.advanceBy(0);
  }

  expect({ busy: busy.admitted, quiet: quiet.admitted }).toEqual({ busy: [0, 1, 2], quiet: [0] });
});

it.each(['is admitted', 'times out'])(
  'small messages wait behind the large message of another queue until it %s',
  async (end) => {
    const budget = new PublishByteBudget(100);
    const busy = createQueue(10, budget);
    const large = createQueue(10, budget);
    void busy.queue.publish({ id: 1, bytes: 10 });
    large.queue.publish({ id: 2, bytes: 95 }).catch(() => undefined);
    void busy.queue.publish({ id: 3, bytes: 5 });
    expect(busy.admitted).toEqual([1]);

    if (end === 'is admitted') busy.queue.release(1, 10);
    await large.clock.advanceBy(1_000);

    expect(large.admitted).toEqual(end === 'is admitted' ? [2] : []);
    expect(busy.admitted).toEqual([1, 3]);
  },
);

it('a queue at its own message limit does not hold back another queue', () => {
  const budget = new PublishByteBudget(100);
  const full = createQueue(1, budget);
  const other = createQueue(1, budget);
  for (const id of [1, 2]) void full.queue.publish({ id, bytes: 1 });

  void other.queue.publish({ id: 3, bytes: 1 });

  expect(other.admitted).toEqual([3]);
});

it('a stalled queue does not hold back the messages of another queue that fit', () => {
  const budget = new PublishByteBudget(100);
  const stalled = createQueue(10, budget);
  const other = createQueue(10, budget);
  for (const id of [1, 2, 3]) void stalled.queue.publish({ id, bytes: 40 });

  void other.queue.publish({ id: 4, bytes: 5 });

  expect(other.admitted).toEqual([4]);
});

it('a large message that waits for a stalled queue holds back other queues for two seconds at most', async () => {
  const budget = new PublishByteBudget(100);
  const stalled = createQueue(10, budget);
  const other = createQueue(10, budget);
  const large = createQueue(10, budget, undefined, 30_000);
  void stalled.queue.publish({ id: 1, bytes: 10 });
  void large.queue.publish({ id: 2, bytes: 95 });
  void other.queue.publish({ id: 3, bytes: 1 });

  await large.clock.advanceBy(2_000);
  void other.queue.publish({ id: 4, bytes: 1 });
  expect(other.admitted).toEqual([3, 4]);

  stalled.queue.release(1, 10);
  await large.clock.advanceBy(0);
  expect(large.admitted).toEqual([2]);
  expect(large.clock.pendingTimers).toEqual([]);
});
