// The debounce and batch recipes of docs/guides/workflows/workflow-callbacks.md on three workers.
import { aesGcmCodec, minutes, seconds, topic } from 'pulsework';
import type { FleetRelease } from 'pulsework/testing';
import { Workflow, defineWorkflow, signalOn, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { IS_FULL } from '../../support/sample.js';
import { EVENTS } from '../support/events.js';
import { running, startFleet } from '../support/story.js';

/** `npm test` takes only the crash. */
const events = EVENTS.filter(([name]) => IS_FULL || name.includes('crash'));
const numbers = (count: number) => Array.from({ length: count }, (_, n) => n);
const workflowCodec = aesGcmCodec({ keys: { k1: Buffer.alloc(32, 1).toString('base64') }, encryptWith: 'k1' });

it.each(events)('a debounced workflow indexes the edits that arrive during its step, through %s', async (_, event) => {
  const indexed = new Map<string, number[]>();
  const release: FleetRelease = ({ sleep }) =>
    running(
      defineWorkflow({
        name: 'reindex',
        version: 1,
        input: z.null(),
        signals: { edited: z.number() },
        idReuse: 'after-end',
        async run(flow) {
          const edits = await flow.collect('edited', { quietMs: seconds(30), maxWaitMs: minutes(5) });
          await flow.step('index', ({ idempotencyKey }) =>
            sleep(seconds(20)).then(() => void indexed.set(idempotencyKey, edits)),
          );
        },
      }),
    );
  const fleet = await startFleet(release);
  for (const payload of numbers(5)) {
    await fleet.workflows.signalWithStart('reindex', { id: 'doc', input: null, signal: 'edited', payload });
    await fleet.advanceBy(seconds(payload === 2 ? 35 : 5));
  }
  await event(fleet);
  await fleet.advanceBy(minutes(5));
  expect([...indexed.values()]).toEqual([
    [0, 1, 2],
    [3, 4],
  ]);
});

it.each(events)('an encrypted export writes each row once and in order, through %s', async (_, event) => {
  const rows = topic('rows', { payload: z.number() });
  const inserted = new Map<string, number[]>();
  const triggers = [
    startOn(rows, { id: () => 'all', input: () => null }),
    signalOn(rows, { signal: 'row', id: () => 'all' }),
  ];
  const contract = { version: 1, input: z.null(), signals: { row: z.number() }, triggers };
  const release: FleetRelease = ({ sleep }) => {
    @Workflow('export', contract)
    class Export {
      async run(flow: ExtendedFlow<typeof contract>) {
        const batch = await flow.collect('row', { maxItems: 4, maxWaitMs: seconds(10) });
        await flow.step('insert', ({ idempotencyKey }) =>
          sleep(seconds(3)).then(() => void inserted.set(idempotencyKey, batch)),
        );
        return flow.continueAsNew(null);
      }
    }
    return { ...running(Export), workflowCodec };
  };
  const fleet = await startFleet(release);
  for (const n of numbers(14)) {
    await fleet.publish(rows, n, { key: 'all' });
    await fleet.advanceBy(seconds(1));
    if (n === 5) await event(fleet);
  }
  await fleet.advanceBy(minutes(5));
  expect([...inserted.values()].flat()).toEqual(numbers(14));
  expect(Math.max(...[...inserted.values()].map(({ length }) => length))).toBe(4);
});

it('a batch keeps its signals through a deploy that changes its limits and its schema', async () => {
  const release = (item: z.ZodType, quietMs: number) =>
    running(
      defineWorkflow({
        name: 'digest',
        version: 1,
        input: z.null(),
        signals: { item },
        run: (flow) => flow.collect('item', { quietMs }),
      }),
    );
  const fleet = await startFleet(release(z.number(), minutes(30)));
  await fleet.workflows.signalWithStart('digest', { id: 'a', input: null, signal: 'item', payload: 1 });
  await fleet.advanceBy(seconds(1));
  await fleet.deploy(release(z.string(), minutes(2)));
  await fleet.workflows.signal('digest', 'a', 'item', 'two');
  await fleet.advanceBy(minutes(3));
  expect((await fleet.workflows.describe('digest', 'a'))?.result).toEqual([1, 'two']);
});

/** `written` has the input and the batch of each run. */
function writer() {
  const written: [string, number[]][] = [];
  const release: FleetRelease = ({ sleep }) =>
    running(
      defineWorkflow({
        name: 'write',
        version: 1,
        input: z.string(),
        signals: { row: z.number() },
        idReuse: 'after-end',
        async run(flow, table) {
          const rows = await flow.collect('row', { maxItems: 3, maxWaitMs: seconds(10) });
          await flow.step('insert', () => sleep(seconds(5)).then(() => void written.push([table, rows])));
        },
      }),
    );
  return { written, release };
}

it('the batch of a replaced run leaves the signals of the new run alone', async () => {
  const { written, release } = writer();
  const fleet = await startFleet(release);
  await fleet.workflows.signalWithStart('write', { id: 'a', input: 'old', signal: 'row', payload: 0 });
  await fleet.advanceBy(seconds(1));
  await fleet.workflows.pause('write', 'a');
  await fleet.workflows.start('write', { id: 'a', input: 'new', ifRunning: 'replace' });
  for (const row of [1, 2, 3]) await fleet.workflows.signal('write', 'a', 'row', row);
  await fleet.workflows.unpause('write', 'a');
  await fleet.advanceBy(minutes(1));
  expect(written).toEqual([['new', [1, 2, 3]]]);
});

it('a signal during the last step begins a run with the timeout of the start', async () => {
  const fleet = await startFleet(writer().release);
  const timeoutMs = minutes(10);
  await fleet.workflows.signalWithStart('write', { id: 'a', input: 'rows', signal: 'row', payload: 0, timeoutMs });
  await fleet.advanceBy(seconds(12));
  await fleet.workflows.signal('write', 'a', 'row', 1);
  await fleet.advanceBy(seconds(5));
  expect(await fleet.workflows.describe('write', 'a')).toMatchObject({ status: 'running', timeoutMs });
});

it.each(['start', 'signalWithStart'])(
  'the rows that a failed export has not read reach its next run, after %s',
  async (call) => {
    const inserted: number[] = [];
    const fleet = await startFleet(({ sleep }) =>
      running(
        defineWorkflow({
          name: 'export',
          version: 1,
          input: z.string(),
          signals: { row: z.number(), note: z.number() },
          idReuse: 'after-end',
          async run(flow, table) {
            if (table === 'new') flow.onSignal('note', (n) => flow.step('note', () => inserted.push(n)));
            for (;;) {
              const rows = await flow.collect('row', { maxItems: 3, maxWaitMs: seconds(10) });
              await flow.step('connect', () => sleep(seconds(5)));
              if (table === 'old') throw new Error('no such table');
              await flow.step('insert', () => inserted.push(...rows));
            }
          },
        }),
      ),
    );
    const { workflows } = fleet;
    await workflows.start('export', { id: 'a', input: 'old' });
    for (const n of numbers(6)) await workflows.signal('export', 'a', 'row', n);
    await workflows.signal('export', 'a', 'note', -1);
    if (call === 'start') await workflows.signal('export', 'a', 'row', 6);
    else await workflows.signalWithStart('export', { id: 'a', input: 'new', signal: 'row', payload: 6 });
    await workflows.signal('export', 'a', 'row', 7);
    await fleet.advanceBy(seconds(30));
    await workflows.start('export', { id: 'a', input: 'new' });
    await fleet.advanceBy(minutes(1));
    expect(inserted).toEqual([3, 4, 5, 6, 7]);
  },
);
