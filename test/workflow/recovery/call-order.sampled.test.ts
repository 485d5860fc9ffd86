// Calls take effect in the order in which they were confirmed, and before later timers, also around an outage.
import { PulseworkError, minutes, seconds } from 'pulsework';
import type { FleetProcess } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { checkTimersBehindBacklog } from '../../campaign/workflow-backlog/workflow-backlog-campaign.js';
import { running, startFleet } from '../../stories/support/story.js';
import { sampleSize } from '../../support/sample.js';
import { scattered } from '../../support/seeded.js';
import { publishingClient } from '../../support/workflow/published-calls.js';

const CALLS = ['signal', 'signal', 'signal', 'update', 'start', 'replace', 'replace', 'cancel', 'terminate'] as const;
const SEEDS = Array.from({ length: sampleSize(2, 20) }, (_, index) => index + 1);

/** Applies the confirmed calls of one workflow in turn. A run is known by its input. */
class Model {
  readonly valuesByRun = new Map<number, number[]>();
  current: number | undefined;

  apply(call: (typeof CALLS)[number], value: number): void {
    if (call === 'cancel' || call === 'terminate') this.current = undefined;
    else if (call === 'signal' || call === 'update') this.valuesByRun.get(this.current ?? 0)?.push(value);
    else if (call === 'replace' || this.current === undefined) this.valuesByRun.set((this.current = value), []);
  }
}

describe.each([
  ['a long store outage', 'isolateDatabase', seconds(150)],
  ['a short store outage', 'isolateDatabase', 0],
  ['a broker outage', 'isolateBroker', seconds(30)],
] as const)('random calls from three processes around %s', (_outage, isolate, maxIdleMs) => {
  it.each(SEEDS)('keep their order with seed %i', async (seed) => {
    const random = scattered(seed + maxIdleMs);
    const pick = <T>(items: readonly T[]) => items[Math.floor(random() * items.length)] as T;
    const received = new Map<number, unknown[]>();
    const list = defineWorkflow({
      name: 'list',
      version: 1,
      input: z.number(),
      idReuse: 'after-end',
      updates: { put: { input: z.number(), result: z.number() } },
      async run(flow, tag) {
        const values: unknown[] = [];
        received.set(tag, values);
        flow.onSignal('add', (value) => void values.push(value));
        flow.onUpdate('put', (value) => values.push(value));
        await flow.signal('never');
      },
    });
    const fleet = await startFleet({ ...running(list), status: false }, { workers: 2 });
    const clients = [await fleet.connectClient([list]), await fleet.connectClient([list]), fleet.workflows];
    const models = ['a', 'b', 'c', 'd'].map((id, index) => ({ id, model: new Model(), owner: clients[index % 3]! }));
    let count = 0;
    let isStoreDown = false;

    async function makeCall(call = pick(CALLS), { id, model, owner } = pick(models)) {
      // Only the process that has published a start keeps its later calls behind it.
      const client = isolate === 'isolateDatabase' ? owner : pick(clients);
      const value = ++count;
      const calls = {
        start: () => client.start(list, { id, input: value }),
        replace: () => client.start(list, { id, input: value, ifRunning: 'replace' }),
        signal: () => client.signal(list, id, 'add', value),
        update: () => client.update(list, id, 'put', value),
        cancel: () => client.cancel(list, id),
        terminate: () => client.terminate(list, id),
      };
      const code = await calls[call]().then(
        () => undefined,
        (error: unknown) => (error instanceof PulseworkError ? error.code : error),
      );
      if (code === undefined) model.apply(call, value);
      const updateCode = model.current === undefined ? 'ILLEGAL_STATE' : undefined;
      // A stopped run accepts signals until it has ended.
      const mayBeLate = call === 'signal' && model.current === undefined;
      if (isStoreDown) expect(code).toBe(call === 'start' || call === 'replace' ? undefined : 'STORE_FAILED');
      else if (call === 'update') expect(code).toBe(updateCode);
      else expect(mayBeLate ? [undefined, 'ILLEGAL_STATE'] : [undefined]).toContain(code);
      await fleet.advanceBy(Math.floor(random() * 400));
    }

    for (const each of models) await makeCall('start', each);
    const reconnect = fleet[isolate]();
    isStoreDown = isolate === 'isolateDatabase';
    await fleet.advanceBy(Math.floor(random() * maxIdleMs));
    for (let i = 0; i < 12; i++) await makeCall();
    reconnect();
    isStoreDown = false;
    for (let i = 0; i < 12; i++) await makeCall();
    await fleet.advanceBy(minutes(2));

    for (const { id, model } of models) {
      const record = await fleet.workflows.describe(list, id);
      expect(record?.status === 'running' ? record.input : undefined).toBe(model.current);
      for (const [tag, values] of model.valuesByRun) {
        const actual = received.get(tag) ?? [];
        // A stopped run need not read its last signals.
        expect(actual).toEqual(tag === model.current ? values : values.slice(0, actual.length));
      }
    }
  });
});

it.each([
  ['many workflows', 10, 20],
  ['one workflow', 1, 50],
])('no timer overtakes a cancellation behind a slow backlog of %s', async (_spread, customers, eventsEach) => {
  expect(await checkTimersBehindBacklog(customers, eventsEach)).toEqual([]);
});

describe('a workflow that charges after 10 seconds', () => {
  async function startTrial(wait = (flow: ExtendedFlow, _process: FleetProcess) => flow.sleep('trial', seconds(10))) {
    const charged: string[] = [];
    const store = memoryWorkflowStore();
    const append = vi.spyOn(store, 'append');
    const trial = { name: 'trial', version: 1, input: z.null() };
    const release = (process: FleetProcess) =>
      running(
        defineWorkflow({
          ...trial,
          run: (flow) => wait(flow, process).then(() => flow.step('charge', () => charged.push(flow.id))),
        }),
      );
    const fleet = await startFleet(release, { workers: 1, workflowStore: store });
    const api = await fleet.connectClient([defineWorkflow({ ...trial, run: () => Promise.resolve() })]);
    await api.start('trial', { id: 'a', input: null });
    await fleet.advanceBy(seconds(1));
    const receiptCalls = () => append.mock.calls.filter(([{ name }]) => name === 'pulsework/receipt').length;
    return { fleet, api, store, charged, receiptCalls };
  }

  it('is cancelled first if its step and its lease outlast the outage', async () => {
    const { fleet, api, charged } = await startTrial((flow, { sleep }) =>
      flow.step('prepare', () => sleep(seconds(10))),
    );
    const reconnect = fleet.isolateDatabase();
    await fleet.advanceBy(500);
    await publishingClient(fleet.broker).cancel('trial', 'a');
    await fleet.advanceBy(8_400);
    reconnect();
    await fleet.advanceBy(seconds(5));

    expect([(await api.describe('trial', 'a'))?.status, charged]).toEqual(['cancelled', []]);
  });

  it('runs although the broker is down after the outage', async () => {
    const { fleet, charged } = await startTrial();
    const reconnect = fleet.isolateDatabase();
    await fleet.advanceBy(seconds(20));
    fleet.isolateBroker();
    reconnect();
    await fleet.advanceBy(seconds(40));

    expect(charged).toEqual(['a']);
  });

  it('takes calls at once after the outage, although no worker reads the topic', async () => {
    const { fleet, api, store } = await startTrial();
    await fleet.scale(0);
    const reconnect = fleet.isolateDatabase();
    await expect(api.signal('trial', 'a', 'first')).rejects.toMatchObject({ code: 'STORE_FAILED' });
    reconnect();
    const startMs = fleet.clock.now();
    for (const name of ['second', 'third']) await api.signal('trial', 'a', name);

    expect(fleet.clock.now()).toBe(startMs);
    expect((await store.inbox({ name: 'trial', id: 'a' }, 0)).map(({ name }) => name)).toEqual(['second', 'third']);
  });

  it('needs no barrier after a rejected write, or long after an outage', async () => {
    const { fleet, store, charged, receiptCalls } = await startTrial();
    const runAnother = async (id: string) => (await fleet.workflows.start('trial', { id, input: null })).result();
    vi.spyOn(store, 'write').mockRejectedValueOnce(new PulseworkError('STORE_FAILED', 'a constraint is violated'));
    await runAnother('b');
    expect(receiptCalls()).toBe(0);
    const reconnect = fleet.isolateDatabase();
    await fleet.advanceBy(seconds(20));
    reconnect();
    await fleet.advanceBy(minutes(3));
    await runAnother('c');
    const before = receiptCalls();
    await runAnother('d');

    expect([receiptCalls(), charged.toSorted()]).toEqual([before, ['a', 'b', 'c', 'd']]);
  });
});
