// The debounce and batch recipes of docs/guides/workflow-callbacks.md on three workers.
import { aesGcmCodec, minutes, seconds, topic } from 'pulsework';
import type { FleetRelease } from 'pulsework/testing';
import { Workflow, defineWorkflow, signalOn, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { IS_FULL } from '../support/sample.js';
import { EVENTS } from './events.js';
import { running, startFleet } from './story.js';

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
