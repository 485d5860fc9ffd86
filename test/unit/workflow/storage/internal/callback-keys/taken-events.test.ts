// Which events of a key a callback takes, and which stay for a later callback.
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { topic } from '../../../../../../src/index.js';
import { resolveOn } from '../../../../../../src/workflow.js';
import { keyIdOf, type KeyEvent } from '../../../../../../src/workflow/storage/internal/callback-keys.js';
import { activated, ignore, type Code, type ManualWorker } from '../../../../../support/workflow/manual-worker.js';

const KEY_ID = keyIdOf('paid', 'order-1');
const Payment = z.string().transform((text) => text.toUpperCase());
const triggers = [resolveOn(topic('payments', { payload: Payment }), { callback: 'paid', key: () => 'order-1' })];
const withTrigger = (code: Code) => activated(code, { options: { triggers } });
const open = (flow: Parameters<Code>[0], options: object = {}) => flow.callback('paid', { key: 'order-1', ...options });
const paid: Code = async (flow) => (await open(flow)).result;

async function publish({ deps }: ManualWorker, eventId: string, fields: Partial<KeyEvent> = {}): Promise<void> {
  await deps.records.callbackKeys.addEvent('main', KEY_ID, { kind: 'event', eventId, value: eventId, ...fields });
}

/** The events that the callback of another workflow would get. */
async function untaken({ deps }: ManualWorker): Promise<string[]> {
  const key = deps.records.callbackKeys.of('main', KEY_ID);
  const waiter = { id: 'other', seed: 'other', answerName: 'other' };
  await key.addWaiter(waiter);
  return (await key.eventsFor(waiter)).map(({ eventId }) => eventId);
}

it.each<[string, Partial<KeyEvent>, string, number]>([
  ['was published at the deadline', { publishedMs: 100 }, 'first', 0],
  ['was published after the deadline', { publishedMs: 101 }, 'second', 1],
  ['is meant for another version', { audience: { only: 2 } }, 'second', 0],
  ['does not match the schema', { value: 1 }, 'second', 0],
])('an open callback takes the first event that it accepts, if the oldest %s', async (_, fields, result, lateCount) => {
  const worker = await withTrigger(async (flow) => (await open(flow, { payload: z.string(), timeoutMs: 100 })).result);
  await publish(worker, 'first', fields);
  await publish(worker, 'second');

  await worker.activate(200);

  expect([(await worker.read()).record.result, worker.countLogs('had closed')]).toEqual([result, lateCount]);
});

it.each([
  [undefined, 'FIRST'],
  [true, 'first'],
] as const)(
  'the schema of the topic parses an event unless it has already transformed it: %s',
  async (isTransformed, result) => {
    const worker = await withTrigger(async (flow) => (await open(flow, { payload: Payment })).result);
    await publish(worker, 'first', { isTransformed });

    await worker.activate();

    expect((await worker.read()).record.result).toBe(result);
  },
);

it.each<[string, Code, string[]]>([
  ['awaits both', async (flow) => flow.all([(await open(flow)).result, (await open(flow)).result]), []],
  [
    'returns after the first answer',
    async (flow) => {
      const first = await open(flow);
      await open(flow);
      return first.result;
    },
    ['second'],
  ],
  [
    'is blocked after the first answer',
    async (flow) => {
      const first = await open(flow);
      await open(flow);
      await first.result;
      await flow.sleep('', 1);
    },
    ['second'],
  ],
  [
    'closes the second after the first answer',
    async (flow, work) => {
      const first = await open(flow);
      const second = flow.scope('second', async () => paid(flow, work));
      await first.result;
      second.cancel();
      await second.catch(ignore);
      await flow.signal('never');
    },
    ['second'],
  ],
])('two callbacks with one key take only the events that the code receives: it %s', async (_, code, left) => {
  const worker = await withTrigger(code);
  await publish(worker, 'first');
  await publish(worker, 'second');

  await worker.activate();

  expect(await untaken(worker)).toEqual(left);
});

describe('an event that has arrived before its callback', () => {
  it('is taken only once the callback is stored, so that a crash cannot lose it', async () => {
    const worker = await withTrigger((flow, work) => flow.all([paid(flow, work)]).then(() => paid(flow, work)));
    await publish(worker, 'first');
    await publish(worker, 'second');
    const storedWhenTaken: string[][] = [];
    const append = worker.memory.append.bind(worker.memory);
    worker.memory.append = async (key, event, times) => {
      if (JSON.stringify(event).includes('"taken"')) storedWhenTaken.push(await worker.history());
      return append(key, event, times);
    };

    await worker.activate();

    expect(storedWhenTaken.map((history) => history.filter((entry) => entry === 'command paid').length)).toEqual([
      2, 4,
    ]);
  });

  it('reaches the code while a step is running', async () => {
    const worker = await withTrigger((flow, work) =>
      flow.all([
        work('ship'),
        work('charge')
          .then(() => paid(flow, work))
          .then(() => work('mail')),
      ]),
    );
    await publish(worker, 'first');

    await worker.finish('charge');

    expect((await worker.history()).at(-1)).toBe('attempt mail');
  });
});

it.each<[string, Code, string]>([
  ['another sleep has ended', (flow, work) => flow.all([flow.sleep('nap', 100), paid(flow, work)]), 'completed'],
  [
    'a sleep in its scope has ended',
    (flow, work) => flow.scope('s', () => flow.all([flow.sleep('nap', 100), paid(flow, work)])),
    'completed',
  ],
  [
    'its scope has timed out',
    (flow, work) => flow.scope('s', async () => paid(flow, work), { timeoutMs: 100 }),
    'failed',
  ],
])(
  'an event is too late only after a deadline of its callback, which is not yet recorded: %s',
  async (_, code, status) => {
    const worker = await withTrigger(code);
    await publish(worker, 'first', { publishedMs: 150 });

    await worker.activate(200);

    expect(await worker.status()).toBe(status);
  },
);
