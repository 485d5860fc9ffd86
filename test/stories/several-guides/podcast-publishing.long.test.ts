// Recipes of several guides in one service: routes, a table, streams, a callback, a transactional step, a delayed start
// and debounced edits.
import { defineHandler, minutes, poison, seconds, success, table, topic } from 'pulsework';
import { memoryOutbox, type FleetProcess } from 'pulsework/testing';
import { WorkflowsRef, defineWorkflow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { SHORT_EVENTS } from '../support/events.js';
import { ids, running, startFleet } from '../support/story.js';

const EPISODES = ids('episode', 3);
const Uploaded = z.object({ type: z.literal('uploaded'), id: z.string() });
const Edited = z.object({ type: z.literal('edited'), id: z.string(), revision: z.int() });
const uploads = topic('uploads', { payload: z.discriminatedUnion('type', [Uploaded, Edited]) });
const bitRateChanges = topic('bit-rates', { payload: z.array(z.int()) });
const approvals = topic('approvals', { payload: z.string() });

async function openStudio() {
  const ledger = {
    files: new Set<string>(),
    tokens: new Set<string>(),
    indexed: new Map<string, number | undefined>(),
    usedMinutes: 0,
    live: [] as string[],
  };
  const savedRevisions = new Map<string, number>();
  const effects = memoryOutbox().effects();
  const release = (drawArtwork: (id: string) => unknown) => (process: FleetProcess) => {
    const bitRates = table(bitRateChanges);
    const workflows = new WorkflowsRef();
    const episode = defineWorkflow({
      name: 'episode',
      version: 1,
      input: z.array(z.int()),
      streams: { progress: z.int() },
      onStepExhausted: 'hold',
      async run(flow, rates) {
        await flow.map(
          'transcode',
          rates,
          async (rate, step) => {
            await step.write('progress', rate);
            await process.sleep(seconds(20), step.signal);
            ledger.files.add(`${flow.id}/${rate}`);
            return `${flow.id}/${rate}`;
          },
          { compensate: (file) => ledger.files.delete(file) },
        );
        const { token, result } = await flow.callback('moderation');
        await flow.step('ask', () => void ledger.tokens.add(token));
        await result;
        await flow.step('usage', ({ tx }) => tx.onCommit(() => (ledger.usedMinutes += 30)), {
          effects,
          compensate: (_, { tx }) => tx.onCommit(() => (ledger.usedMinutes -= 30)),
        });
        await flow.step('artwork', () => drawArtwork(flow.id), { redelivery: { maxDeliveries: 2 } });
        await flow.publish(approvals, flow.id);
      },
    });
    const goLive = defineWorkflow({
      name: 'go-live',
      version: 1,
      input: z.null(),
      run: (flow) => flow.step('publish', () => ledger.live.push(flow.id)),
    });
    const reindex = defineWorkflow({
      name: 'reindex',
      version: 1,
      input: z.null(),
      signals: { edited: z.null() },
      idReuse: 'after-end',
      async run(flow) {
        await flow.collect('edited', { quietMs: seconds(30) });
        await flow.step('index', () => void ledger.indexed.set(flow.id, savedRevisions.get(flow.id)));
      },
    });
    const intake = {
      name: 'intake',
      source: uploads,
      subscription: 'intake',
      type: 'key-shared',
      ordering: 'key',
      tables: [bitRates],
    } as const;
    const handlers = [
      defineHandler({
        ...intake,
        when: { type: 'uploaded' },
        async handle({ payload: { id } }) {
          await (await workflows.get()).start(episode, { id, input: bitRates.get('show') ?? [] });
          return success();
        },
      }),
      defineHandler({
        ...intake,
        when: { type: 'edited' },
        async handle({ payload: { id, revision } }) {
          savedRevisions.set(id, revision);
          const edit = { id, input: null, signal: 'edited', payload: null, eventId: `edit-${revision}` } as const;
          await (await workflows.get()).signalWithStart(reindex, edit);
          return success();
        },
      }),
      defineHandler({
        name: 'calendar',
        source: approvals,
        subscription: 'calendar',
        async handle({ payload: id }) {
          const startAt = new Date(process.clock.now() + minutes(3));
          await (await workflows.get()).start(goLive, { id, input: null, startAt });
          return success();
        },
      }),
    ];
    return { ...running(episode, goLive, reindex), handlers, references: [workflows] };
  };

  const fleet = await startFleet(release(() => 'cover'));
  await fleet.publish(bitRateChanges, [64, 128], { key: 'show' });
  await fleet.advanceBy(seconds(1));
  for (const id of EPISODES) await fleet.publish(uploads, { type: 'uploaded', id }, { key: id });

  async function editAll(revision: number) {
    for (const id of EPISODES) await fleet.publish(uploads, { type: 'edited', id, revision }, { key: id });
    await fleet.advanceBy(seconds(1));
  }
  async function approveAll() {
    await fleet.advanceBy(minutes(3));
    for (const token of ledger.tokens) await fleet.run(fleet.workflows.resolve(token, true));
  }
  async function expectPublishedOnce() {
    await fleet.advanceBy(minutes(1));
    expect(ledger.live).toEqual([]);
    await fleet.advanceBy(minutes(3));
    expect(ledger.live.toSorted()).toEqual(EPISODES);
    expect(ledger.usedMinutes).toBe(90);
    expect(ledger.files.size).toBe(6);
    expect(ledger.tokens.size).toBe(3);
  }
  return { fleet, ledger, release, editAll, approveAll, expectPublishedOnce };
}

describe('a podcast service', () => {
  it.each(SHORT_EVENTS)('publishes each episode once and indexes its last edit through %s', async (_, event) => {
    const { fleet, ledger, editAll, approveAll, expectPublishedOnce } = await openStudio();
    await editAll(1);
    await event(fleet);
    await editAll(2);
    await approveAll();
    await fleet.restart();

    await expectPublishedOnce();
    expect([...ledger.indexed.values()]).toEqual([2, 2, 2]);
  });

  it('indexes the last edit although its signal overtakes those from a database outage', async () => {
    const { fleet, ledger, editAll } = await openStudio();
    const reconnect = fleet.isolateDatabase();
    await editAll(1);
    await fleet.advanceBy(minutes(5));
    await editAll(2);
    reconnect();
    await fleet.restart({ workers: 1, pauseMs: 0 });
    await editAll(3);
    await fleet.advanceBy(minutes(5));

    expect([...ledger.indexed.values()]).toEqual([3, 3, 3]);
  });

  it('charges once and asks the moderator once when held and failed episodes are repaired', async () => {
    const { fleet, ledger, release, approveAll, expectPublishedOnce } = await openStudio();
    await fleet.deploy(release((id) => (id === 'episode-001' ? Promise.reject(new Error('bug')) : poison('bug'))));
    await approveAll();
    await fleet.advanceBy(minutes(1));
    expect(ledger.usedMinutes).toBe(30);

    await fleet.deploy(release(() => 'cover'));
    await fleet.workflows.resume('episode', 'episode-001');
    for (const id of EPISODES.slice(1)) await fleet.workflows.handle('episode', id).retry({ keepFinished: true });

    await expectPublishedOnce();
  });
});
