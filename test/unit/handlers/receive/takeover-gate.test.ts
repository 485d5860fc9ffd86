// The first messages of a partition that a transactional worker has taken over.
import { expect, it } from 'vitest';
import type { MessageId, ReceivedMessage } from '../../../../src/index.js';
import { TakeoverGate, type TakeoverGateOptions } from '../../../../src/handlers/receive/takeover-gate.js';
import { FakeClock } from '../../../../src/testing.js';
import { problemLog } from '../../../support/problem-log.js';

const TOPIC = 'persistent://public/default/in';

interface Scenario {
  readonly hasStarted?: boolean;
  readonly info?: (message: string) => void;
  /** Runs while the gate asks the broker, and returns the last acknowledged entry. */
  readonly lookUp?: (gate: TakeoverGate, count: number) => number;
}

/** Returns the position of the first message that the gate lets through. */
async function firstAdmitted(
  ids: readonly Partial<MessageId>[],
  { hasStarted, info = () => undefined, lookUp = () => 0 }: Scenario = {},
) {
  const clock = new FakeClock();
  const messages = ids.map((id) => ({
    id: { topic: TOPIC, ledgerId: 1, entryId: 1, partition: -1, batchIndex: -1, ...id },
  }));
  const queue = [...messages];
  let lookups = 0;
  const gate: TakeoverGate = new TakeoverGate({
    handler: 'h',
    transactionTimeoutMs: 60_000,
    subscription: {
      receive: async () => queue.shift(),
      markDeletePosition: async () => ({ ledgerId: 1, entryId: lookUp(gate, ++lookups) }),
    },
    registry: { hasEntryStartedProcessing: () => hasStarted === true },
    connections: { isFromLostConnection: () => false },
    calls: { run: (_: string, call: () => unknown) => call() },
    clock,
    logger: { ...problemLog().logger, info },
  } as unknown as TakeoverGateOptions);
  const [message] = await Promise.all([gate.receive(new AbortController().signal), clock.advanceBy(10)]);
  gate.close();
  return message && messages.indexOf(message satisfies ReceivedMessage);
}

it('a message after a gap is dropped, unless its topic cannot deliver it again', async () => {
  expect(await firstAdmitted([{ entryId: 5 }])).toBeUndefined();
  expect(await firstAdmitted([{ entryId: 5, topic: `non-${TOPIC}` }])).toBe(0);
});

it('a dropped message is admitted when it returns after the gap has closed', async () => {
  const lookUp = (_: unknown, count: number) => (count === 1 ? 0 : 4);

  expect(await firstAdmitted([{ entryId: 5 }, { entryId: 6 }, { entryId: 5 }], { lookUp })).toBe(2);
});

it('the rest of a producer batch is admitted only if this worker has begun it', async () => {
  expect(await firstAdmitted([{ batchIndex: 2 }])).toBeUndefined();
  expect(await firstAdmitted([{ batchIndex: 2 }], { hasStarted: true })).toBe(0);
});

it('no message is admitted if the worker stops during the lookup', async () => {
  expect(await firstAdmitted([{}], { lookUp: (gate) => (gate.close(), 0) })).toBeUndefined();
});

it('a message is left to its redelivery if the partition is lost during the lookup', async () => {
  const lookUp = (gate: TakeoverGate, count: number) => (count === 1 && gate.connectionLost(TOPIC), 0);

  expect(await firstAdmitted([{}, {}], { lookUp })).toBe(1);
});

it('the first message of a producer batch is admitted at once', async () => {
  expect(await firstAdmitted([{ batchIndex: 0 }])).toBe(0);
});

it('the last dropped message is admitted when it returns after the gap has closed', async () => {
  const lookUp = (_: unknown, count: number) => (count === 1 ? 0 : 4);

  expect(await firstAdmitted([{ entryId: 5 }, { entryId: 5 }], { lookUp })).toBe(1);
});

it('a waiting partition is logged once, however many messages are dropped', async () => {
  const lines: string[] = [];
  await firstAdmitted([{ entryId: 5 }, { entryId: 6 }, { entryId: 7 }], { info: (line) => void lines.push(line) });

  expect(lines).toEqual([expect.stringContaining('the partition waits')]);
});
