// Which value a message of `resolveOn` gives to the runs of each version, and what happens after a rollback.
import { minutes, seconds, skip, topic, type Plugin, type SkipOutcome } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { memoryWorkflowStore, resolveOn, signalOn, type WorkflowDefinition } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { triggerControllersOf, triggerRecordKey } from '../../../src/workflow/triggers/trigger-forwarding.js';
import { WorkflowRecords } from '../../../src/workflow/storage/workflow-records.js';
import { main } from '../../support/workflow/deploys.js';

type KeyOf = (message: { key: string | undefined }) => string | SkipOutcome;

const Paid = z.object({ cents: z.number() });
const InEuros = Paid.transform(({ cents }) => ({ euros: cents / 100 }));
const byKey: KeyOf = ({ key }) => key ?? skip('no key');

interface Version {
  readonly version?: number;
  readonly schema?: z.ZodType;
  readonly payload?: z.ZodType;
  readonly keys?: readonly KeyOf[];
}

const answered = ({ version = 1, schema = Paid, payload = z.any(), keys = [byKey] }: Version = {}) =>
  main(async (flow) => (await flow.callback('paid', { key: 'order', payload })).result, {
    version,
    triggers: keys.map((key) =>
      resolveOn(topic('events', { payload: schema, tombstones: true }), { callback: 'paid', key }),
    ),
  });

/** The workflow "a" waits for its answer. */
async function waiting(first: WorkflowDefinition) {
  const store = memoryWorkflowStore();
  const release = (...definitions: WorkflowDefinition[]) => ({ workflows: { store, definitions } });
  const fleet = await testFleet(release(first), { workers: 1, workflowStore: store });
  onTestFinished(() => fleet.close());
  await fleet.workflows.start('main', { id: 'a', input: null });
  return {
    fleet,
    store,
    deploy: (...definitions: WorkflowDefinition[]) => fleet.deploy(release(...definitions)),
    answer: async (payload: unknown) => {
      await fleet.advanceBy(seconds(1));
      await fleet.publish(topic('events'), payload, { key: 'order' });
      await fleet.advanceBy(seconds(1));
    },
    outcomeOf: async (id = 'a') => {
      const { status, result } = (await fleet.workflows.describe('main', id))!;
      return status === 'completed' ? result : status;
    },
  };
}

it.each<[string, z.ZodType, unknown]>([
  ['as its own schema parses it', InEuros, { euros: 2 }],
  [
    'of the newest version if its own schema returns a value that cannot be stored',
    Paid.transform(() => () => 1),
    { cents: 200 },
  ],
])('a run of an older version receives the answer %s', async (_, schema, expected) => {
  const old = answered({ schema });
  const { fleet, deploy, answer, outcomeOf } = await waiting(old);
  await deploy(old, answered({ version: 2 }));
  await fleet.workflows.start('main', { id: 'b', input: null });
  await answer({ cents: 200 });

  expect([await outcomeOf('a'), await outcomeOf('b')]).toEqual([expected, { cents: 200 }]);
});

it('a tombstone does not answer a callback whose schema rejects null', async () => {
  const { fleet, answer, outcomeOf } = await waiting(answered({ schema: InEuros, payload: InEuros }));
  await answer(null);
  expect(await outcomeOf()).toBe('running');
  expect(fleet.logs).toMatchObject([{ message: expect.stringContaining('it does not match the schema') as string }]);
  await answer({ cents: 200 });

  expect(await outcomeOf()).toEqual({ euros: 2 });
});

it('an answer is accepted although the key function of a second trigger throws', async () => {
  const broken: KeyOf = () => {
    throw new TypeError('no reference');
  };
  const { answer, outcomeOf } = await waiting(answered({ keys: [byKey, broken] }));
  await answer({ cents: 200 });

  expect(await outcomeOf()).toEqual({ cents: 200 });
});

it('a message without a key is skipped with that reason', async () => {
  const outcomes: unknown[] = [];
  const recorder: Plugin = {
    name: 'recorder',
    async aroundHandler(delivery, next) {
      const outcome = await next();
      if (delivery.topic.endsWith('/events')) outcomes.push(outcome);
      return outcome;
    },
  };
  const workflows = { store: memoryWorkflowStore(), definitions: [answered()] };
  await using fleet = await testFleet({ workflows, plugins: [recorder] }, { workers: 1 });
  await fleet.publish(topic('events'), { cents: 200 });
  await fleet.advanceBy(seconds(1));

  expect(outcomes).toEqual([skip('no key')]);
});

describe('once a rolled back version has no room for copies', () => {
  const signalled = (version: number, payload: z.ZodType) =>
    main((flow) => flow.signal('paid'), {
      version,
      triggers: [signalOn(topic('events', { payload }), { signal: 'paid', id: () => 'a' })],
    });

  it.each<[string, WorkflowDefinition, WorkflowDefinition, number]>([
    [
      'an answer is dead-lettered too if that version finds other keys',
      answered(),
      answered({ version: 2, keys: [({ key }) => `new-${key}`] }),
      1,
    ],
    ['an answer needs no copy if that version reads it alike', answered(), answered({ version: 2 }), 0],
    ['a signal for a run of the old version needs no copy', signalled(1, Paid), signalled(2, z.any()), 0],
  ])('%s', async (_, old, next, deadLetters) => {
    const { fleet, store, deploy, answer, outcomeOf } = await waiting(old);
    await deploy(old, next);
    await fleet.advanceBy(seconds(1));
    await deploy(old);
    const command = { key: 'earlier', message: 'x'.repeat(32 * 2 ** 20) } as never;
    const controllers = triggerControllersOf(WorkflowRecords.of(store, { clock: fleet.clock }));
    await controllers.send(
      triggerRecordKey('main', 2),
      { eventId: 'large', command, nowMs: fleet.clock.now() },
      undefined,
    );
    await fleet.advanceBy(minutes(1));
    await answer({ cents: 200 });

    expect([await outcomeOf(), fleet.deadLetters('events').length]).toEqual([{ cents: 200 }, deadLetters]);
  });
});
