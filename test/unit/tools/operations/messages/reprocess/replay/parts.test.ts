// The parts of a replay that wait for cancelled runs, compare inputs, and find the newest messages.
import { seconds } from 'pulsework';
import { FakeClock } from 'pulsework/testing';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import type { ReceivedMessage } from '../../../../../../../src/core/message/message.js';
import { rangeOfNewest } from '../../../../../../../src/tools/operations/messages/newest-messages.js';
import { cancelRuns } from '../../../../../../../src/tools/operations/messages/reprocess/cancel-runs.js';
import { findInputChanges } from '../../../../../../../src/tools/operations/messages/reprocess/input-changes.js';
import { MessageSelector } from '../../../../../../../src/tools/operations/messages/reprocess/message-selector.js';
import {
  MAX_WORKFLOW_IDS,
  NewestStarts,
} from '../../../../../../../src/tools/operations/messages/reprocess/newest-starts.js';
import { TriggerReplay } from '../../../../../../../src/tools/operations/messages/reprocess/trigger-replay.js';
import { registrationOf } from '../../../../../../../src/tools/operations/messages/reprocess/triggers.js';
import { WorkflowTally } from '../../../../../../../src/tools/operations/messages/reprocess/workflow-tally.js';
import type { StartEvent } from '../../../../../../../src/workflow/events/event-message.js';
import { handler, observe } from '../../../../../../operations/rehearse/observed-cluster.js';
import { messageIdWith, receivedMessage } from '../../../../../../support/fixtures/received-message.js';
import { storedRecord } from '../../../../../../support/workflow/stored-workflows.js';
import { runnableWorkflow } from '../../../../../../support/workflow/worker-parts.js';

const startOf = (input: unknown): StartEvent => ({ v: 1, kind: 'start', id: 'w', input });

describe('the wait for cancelled runs', () => {
  interface Fate {
    /** When each run ends, in seconds. */
    readonly ends: readonly number[];
    readonly isDeleted?: boolean;
    readonly interruptedAt?: number;
  }

  it.each<[string, Fate, number]>([
    ['takes no time without a run', { ends: [] }, 0],
    ['ends with the last run', { ends: [1, 3] }, 3],
    ['ends when the run is deleted', { ends: [2], isDeleted: true }, 2],
    ['ends after 30 seconds in which no run has ended', { ends: [Infinity] }, 30],
    ['begins those 30 seconds again with each run that ends', { ends: [20, Infinity] }, 50],
    ['ends when the replay is interrupted', { ends: [Infinity], interruptedAt: 4 }, 4],
  ])('%s', async (_, { ends, isDeleted, interruptedAt = Infinity }, waited) => {
    const clock = new FakeClock();
    const startMs = clock.now();
    const elapsed = () => (clock.now() - startMs) / seconds(1);
    const cancelled: string[] = [];
    const client = { handleOfRecord: ({ id }: { id: string }) => ({ cancel: async () => void cancelled.push(id) }) };
    const recordOf = async (id: string) => {
      if (elapsed() < ends[Number(id)]!) return storedRecord('pay', 0, { status: 'running' });
      return isDeleted ? undefined : storedRecord('pay', 0, { status: 'cancelled' });
    };
    const { signal } = new AbortController();
    vi.spyOn(signal, 'aborted', 'get').mockImplementation(() => elapsed() >= interruptedAt);
    const ids = ends.map((_, index) => String(index));
    async function* runs() {
      for (const id of ids) yield storedRecord('pay', 0, { id });
    }

    const waiting = cancelRuns(runs(), { recordOf }, client, { clock, signal });
    const ended = waiting.then((result) => [[...result], cancelled, elapsed()]);
    await clock.advanceBy(seconds(60));

    expect(await ended).toEqual([ids, ids, waited]);
  });
});

describe('the input of a start, compared with that of its run', () => {
  let generated = 0;
  const Bill = z.object({ cents: z.number(), tax: z.number().default(19) });

  it.each<[string, z.ZodType, unknown, unknown, string[]]>([
    ['is the same number', z.any(), 1, 1, []],
    ['is another number', z.any(), 1, 2, ['input']],
    ['was a number, and is an object', z.any(), 1, { cents: 1 }, ['input']],
    ['was an object, and is a number', z.any(), { cents: 1 }, 1, ['input']],
    ['spells out a default', Bill, { cents: 1 }, { cents: 1, tax: 19 }, []],
    ['replaces one that the schema rejects', Bill, { cents: '1', tax: 19 }, { cents: 1 }, ['input.cents']],
    ['is the same, although the schema generates a value', z.object({}).transform(() => ++generated), {}, {}, []],
  ])('%s', async (_, schema, before, after, changes) => {
    const versions = [runnableWorkflow('pay', { input: schema })];

    expect(await findInputChanges(storedRecord('pay', 0, { input: before }), startOf(after), versions)).toEqual(
      changes,
    );
  });

  it.each([
    ['is unknown for a run that has continued as new', { run: 2 }, undefined],
    ['is known for a retry', { run: 2, retries: 1 }, ['input']],
    ['is known for a run that has reused the id', { run: 2, runOffset: 1 }, ['input']],
  ])('%s', async (_, fields, changes) => {
    const versions = [runnableWorkflow('pay', { input: z.any() })];

    expect(await findInputChanges(storedRecord('pay', 0, { input: 1, ...fields }), startOf(2), versions)).toEqual(
      changes,
    );
  });
});

it('the start that is read last is the newest if two partitions have one with the same time and position', () => {
  const starts = new NewestStarts();
  const start = startOf(1);
  const messages = ['north', 'south'].map((topic) =>
    receivedMessage({ id: messageIdWith({ topic }), publishTimeMs: 5 }),
  );
  for (const message of messages) starts.add(message, start);

  expect(messages.map((message) => starts.isNewest(message, start))).toEqual([false, true]);
});

it('a replay takes the triggers from the worker, and not from a client that has only the contract', () => {
  const running = [undefined, [], [{ kind: 'start' }]].map((triggers) => ({
    host: { versions: () => [{ options: { triggers } }] },
  }));

  expect(registrationOf('pay', running as never)).toBe(running[2]);
});

describe('the range of the newest 20 messages', () => {
  const NOW_MS = 1_000_000;
  const every = (gapMs: number, count: number, lastMs = NOW_MS - 1) =>
    Array.from({ length: count }, (_, n) => lastMs - (count - 1 - n) * gapMs);

  async function search(times: readonly number[], sinceMs = 0) {
    const cost = { readers: 0, mostRead: 0 };
    const reader = async (_: string, start: Date | 'earliest') => {
      const unread = times.filter((each) => start === 'earliest' || each >= start.getTime());
      let read = 0;
      cost.readers += 1;
      return {
        hasMessageAvailable: async () => read < unread.length,
        async read() {
          cost.mostRead = Math.max(cost.mostRead, ++read);
          return { publishTimeMs: unread[read - 1] };
        },
        close: async () => undefined,
      };
    };
    const inspection = {
      transport: { reader },
      clock: Object.assign(new FakeClock(), { now: () => NOW_MS, nextTurn: setImmediate }),
      signal: new AbortController().signal,
    };
    const range = await rangeOfNewest('orders', { sinceMs, untilMs: NOW_MS, isSample: true }, 20, inspection as never);
    return { ...cost, count: times.filter((each) => each >= range.sinceMs).length, sinceMs: range.sinceMs };
  }

  it.each([20, 220])('is found with one reader among %i messages', async (count) => {
    expect(await search(every(10, count))).toMatchObject({ readers: 1, count: 20, sinceMs: NOW_MS - 191 });
  });

  it('is the whole range if that has fewer', async () => {
    expect(await search(every(10, 19))).toMatchObject({ readers: 1, sinceMs: 0 });
  });

  it.each([
    ['is busy', NOW_MS - 1],
    ['went quiet long ago', NOW_MS / 2],
  ])('is found without reading a whole topic that %s', async (_, lastMs) => {
    expect(await search(every(100, 3_000, lastMs))).toMatchObject({ count: 20, mostRead: 221 });
  });

  it('has all messages of the last millisecond, even if they are too many', async () => {
    expect(await search(every(0, 300), NOW_MS - 3)).toMatchObject({ readers: 1, count: 300 });
  });
});

describe('a signal for a run that the replay id began', () => {
  const record = storedRecord('pay', 0, { id: 'a', startId: 'bill/replay/fix' });
  function replayOfSignals() {
    const trigger = {
      eventsOf: async () => [{ kind: 'signal', id: 'a', name: 'paid', eventId: 'payment' }],
      historyOf: async () => ({ record, journal: [], inbox: [] }),
    };
    return new TriggerReplay(
      trigger as never,
      { handler: 'pay', since: new Date(0), again: true, newest: true },
      '/replay/fix',
    );
  }
  const sentAt = (offsetMs: number) => receivedMessage({ publishTimeMs: record.createdMs + offsetMs });

  it.each([
    [0, 'deliver'],
    [1, 'omit'],
  ])('is replayed only up to the start of that run: %i ms later', async (offsetMs, kind) => {
    expect((await replayOfSignals().select(sentAt(offsetMs))).kind).toBe(kind);
  });

  it('is left to the next command if this one has started the run, so that the signals stay in order', async () => {
    const replay = replayOfSignals();
    replay.expect({ id: 'a', record: undefined, signals: [], risks: [], isOutdated: false, isAlone: true });

    expect(await replay.select(sentAt(-1))).toEqual({ kind: 'omit' });
  });
});

/** Returns what a replay at the time 100 does with a message that has these fields. */
async function selectionOf(fields: Partial<ReceivedMessage>) {
  const { broker, inspection } = await observe({ release: { handlers: [handler('index', 'pages')] } });
  const id = await broker.publish('pages', { payload: null, properties: {} });
  Object.assign(inspection, { clock: new FakeClock(100) });
  const options = { handler: 'index', since: new Date(0), again: true };
  const selector = new MessageSelector(inspection, options, () => undefined, undefined);
  const [selection] = await selector.select(receivedMessage({ id, ...fields }));
  return selection;
}

it.each([
  [0, 'deliver'],
  [1, 'skip'],
])('without acknowledgements, a delayed message is replayed only if it is due: in %i ms', async (dueInMs, kind) => {
  expect((await selectionOf({ deliverAtMs: 100 + dueInMs })).kind).toBe(kind);
});

it('a replay skips a message whose schema version was deleted', async () => {
  expect(await selectionOf({ schemaVersion: '7', connection: 1 })).toEqual({ kind: 'skip', reason: 'cannot be read' });
});

it('a replay counts every replaced run, but lists only as many as it can compare', () => {
  const tally = new WorkflowTally();
  const run = { name: 'pay', id: 'a' };
  for (let n = 0; n <= MAX_WORKFLOW_IDS; n++) tally.add('replaced', run);

  expect([tally.counts.runsReplaced, tally.replacedRuns.length]).toEqual([MAX_WORKFLOW_IDS + 1, MAX_WORKFLOW_IDS]);
});
