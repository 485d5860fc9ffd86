// A trigger message reaches an old worker, although only the new version can read it or find its workflow.
import { minutes, seconds, skip, topic, type SkipOutcome } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { memoryWorkflowStore, resolveOn, signalOn, startOn, type WorkflowDefinition } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { main } from '../../support/workflow/deploys.js';

const KEYS = ['a', 'b', 'c', 'd', 'e', 'f'];
const Order = z.object({ order: z.string() });

const release = (...definitions: WorkflowDefinition[]) => ({
  workflows: { store: memoryWorkflowStore(), definitions },
});

/** One worker has the old release and one has the new. The keys spread the messages over both. */
async function halfway(before: WorkflowDefinition[], after: WorkflowDefinition[]) {
  const fleet = await testFleet(release(...before), { workers: 2 });
  onTestFinished(() => fleet.close());
  await fleet.deploy(release(...after), { workers: 1 });
  return {
    fleet,
    startAll: async (input: unknown = null) => {
      for (const id of KEYS) await fleet.worker(1).workflows.start('main', { id, input });
      await fleet.advanceBy(seconds(1));
    },
    resultsAfter: async (payloadOf: (key: string) => unknown, ms = seconds(15)) => {
      for (const key of KEYS) await fleet.publish(topic('events'), payloadOf(key), { key });
      await fleet.advanceBy(ms);
      const records = await Promise.all(KEYS.map((id) => fleet.workflows.describe('main', id)));
      return records.map((record) => record?.result ?? record?.status);
    },
  };
}

const all = (value: unknown) => KEYS.map(() => value);

describe('the answer to a callback', () => {
  const answeredBy = (version: number, payload: z.ZodType, key: (message: never) => string | SkipOutcome | undefined) =>
    main(async (flow) => (await flow.callback('paid', { key: flow.id })).result.then(() => `version ${version}`), {
      version,
      triggers: [
        resolveOn(topic('others'), { callback: 'refunded', key: ({ key: own }) => own! }),
        resolveOn(topic('events', { payload }), { callback: 'paid', key: key as never }),
      ],
    });
  type Message = { payload: Record<string, string> };
  const byOrder = ({ payload }: Message) => payload['order'];
  const byReference = ({ payload }: Message) => payload['reference']!.toLowerCase();

  it.each([
    ['finds another key', z.any()],
    ['has another schema', Order],
  ])('reaches the new version if the old one %s', async (_, oldSchema) => {
    const old = answeredBy(1, oldSchema, byOrder);
    const { startAll, resultsAfter } = await halfway([old], [old, answeredBy(2, z.any(), byReference)]);
    await startAll();

    expect(await resultsAfter((reference) => ({ reference }))).toEqual(all('version 2'));
  });

  it('is dropped if both versions skip it', async () => {
    const old = answeredBy(1, z.any(), ({ payload }: Message) => payload['order'] ?? skip('no order'));
    const next = answeredBy(2, z.any(), ({ payload }: Message) => payload['reference'] ?? skip('no reference'));
    const { fleet, startAll, resultsAfter } = await halfway([old], [old, next]);
    await startAll();

    expect([await resultsAfter(() => ({})), fleet.logs]).toEqual([all('running'), []]);
  });

  it('is dead-lettered if the old version cannot read it and the key function of the new one throws', async () => {
    const old = answeredBy(1, Order, byOrder);
    const both = [old, answeredBy(2, z.any(), byReference)];
    const { fleet, resultsAfter } = await halfway([old], both);
    await resultsAfter(() => ({}));
    // The new worker keeps its own messages until the old schema is gone.
    await fleet.deploy(release(...both));
    await fleet.advanceBy(minutes(1));

    expect(fleet.deadLetters('events')).toHaveLength(KEYS.length);
  });

  it('is accepted although the key function of an older version throws', async () => {
    const both = [answeredBy(1, z.any(), byReference), answeredBy(2, z.any(), byOrder)];
    const { startAll, resultsAfter } = await halfway(both, both);
    await startAll();

    expect(await resultsAfter((order) => ({ order }))).toEqual(all('version 2'));
  });

  it('is dead-lettered if the key function of the newest version throws', async () => {
    const both = [answeredBy(1, z.any(), byOrder), answeredBy(2, z.any(), byReference)];
    const { fleet, resultsAfter } = await halfway(both, both);
    await resultsAfter((order) => ({ order }));

    expect(fleet.deadLetters('events')).toHaveLength(KEYS.length);
  });

  it('reaches an old run if only the schema of the new version accepts it', async () => {
    const old = answeredBy(1, Order, byOrder);
    const renamed = z.object({ reference: z.string() }).transform(({ reference }) => ({ order: reference }));
    const { fleet, resultsAfter } = await halfway([old], [old, answeredBy(2, renamed, byOrder)]);
    for (const id of KEYS) await fleet.worker(2).workflows.start('main', { id, input: null });

    expect(await resultsAfter((reference) => ({ reference }))).toEqual(all('version 1'));
  });
});

it('a signal reaches the new version if only its id function finds the workflow', async () => {
  const events = topic('events', { payload: z.any() });
  const signalledBy = (version: number, id: (message: { payload: Record<string, string> }) => string) =>
    main((flow) => flow.signal('paid').then(() => version), {
      version,
      triggers: [signalOn(events, { signal: 'paid', id })],
    });
  const old = signalledBy(1, ({ payload }) => payload['order']!);
  const { startAll, resultsAfter } = await halfway(
    [old],
    [old, signalledBy(2, ({ payload }) => payload['reference']!)],
  );
  await startAll();

  expect(await resultsAfter((reference) => ({ reference }))).toEqual(all(2));
});

describe('a start with a field that only the new release keeps', () => {
  const startedBy = (input: z.ZodType) =>
    main(async (_, given) => given, {
      input,
      triggers: [
        startOn(topic('events', { payload: input }), { id: ({ key }) => key!, input: ({ payload }) => payload }),
      ],
    });
  const rollOut = () => halfway([startedBy(Order)], [startedBy(Order.extend({ fee: z.number().optional() }))]);
  const withFee = (order: string) => ({ order, fee: 1 });

  it('does not wait for the rollout if its workflow exists', async () => {
    const { fleet, startAll, resultsAfter } = await rollOut();
    await startAll({ order: 'earlier' });

    expect(await resultsAfter(withFee)).toEqual(all({ order: 'earlier' }));
    expect(fleet.logs.filter(({ message }) => message.includes('waits for the release'))).toEqual([]);
  });

  it('loses the field with a warning once it has waited too long', async () => {
    const { fleet, resultsAfter } = await rollOut();
    const results = await resultsAfter(withFee, minutes(31));

    expect(results).toMatchObject(KEYS.map((order) => ({ order })));
    expect(fleet.logs.filter(({ message }) => message.includes('drops a field'))).toMatchObject([
      { fields: { field: 'fee' } },
    ]);
  });
});
