// Simulates each fault at each broker call of a transactional handler. Every outgoing message must be published exactly
// once.
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import {
  Runtime,
  defineHandler,
  fixedBackoff,
  minutes,
  poison,
  retry,
  success,
  topic,
  type HandlerOptions,
  type Outcome,
} from '../../../src/index.js';
import { type Cut, type Fault } from '../../../src/testing.js';
import { CrashWorld } from '../../../src/testing/faults/crash-world.js';
import { FAULTS } from '../../../src/testing/faults/faulty-transport.js';
import { payloadOf } from '../../support/fixtures/runtime-world.js';
import { callsToFail } from '../../support/sample.js';

const jobs = topic('jobs', { payload: z.object({ id: z.string() }) });
const results = topic('results');
const journal = topic('journal');
const both = (id: string): Outcome => success(results.message(id), journal.message(id), results.message(`${id} again`));

/** What each message's handler says, by id, for each attempt. */
const SCRIPT: Readonly<Record<string, (attempt: number) => Outcome>> = {
  first: () => both('first'),
  second: () => both('second'),
  flaky: (attempt) => (attempt < 2 ? retry() : both('flaky')),
  poison: () => poison('bad'),
};
const PRODUCING = ['first', 'flaky', 'second'];
const WHOLE = {
  results: PRODUCING.flatMap((id) => [id, `${id} again`]),
  journal: PRODUCING,
  letters: ['poison'],
  backlog: 0,
};

type Shape = 'single' | 'batch';

async function run(shape: Shape, options: HandlerOptions, cut: Cut) {
  const handler = defineHandler({
    ...{ name: 'worker', source: jobs, subscription: 'workers', publishes: [results, journal], transactional: true },
    redelivery: { maxDeliveries: 3, backoff: fixedBackoff(20) },
    ...options,
    handle: ({ payload, attempt }) => SCRIPT[payload.id]!(attempt),
  });
  const world = new CrashWorld(cut, (transport) =>
    Runtime.start({ transport, handlers: [handler], callTimeoutMs: 5_000, random: () => 0.5, logger: SILENT }),
  );
  await world.start();
  const values = Object.keys(SCRIPT).map((id) => ({ payload: Buffer.from(JSON.stringify({ id })), properties: {} }));
  const keyed = values.map((value) => ({ ...value, key: 'k' }));
  if (shape === 'batch') await world.broker.publishBatch('jobs', keyed);
  else for (const value of keyed) await world.broker.publish('jobs', value);
  await world.pass(minutes(2));
  const read = async (name: string): Promise<string[]> => (await world.read(name)).map(payloadOf) as string[];
  const letters = (await world.read('jobs-workers-DLQ')).map((letter) => (payloadOf(letter) as { id: string }).id);
  const made = await read('results');
  const written = await read('journal');
  const end = {
    results: made,
    journal: written,
    letters: [...new Set(letters)],
    backlog: world.backlog('jobs', 'workers'),
  };
  await world.drain(0);
  return { end, counted: world.calls, hit: world.hit };
}

const nothing = (): void => undefined;
const SILENT = { isEnabled: () => false, debug: nothing, info: nothing, warn: nothing, error: nothing };
const sorted = ({ results, journal, ...rest }: typeof WHOLE): typeof WHOLE => ({
  ...{ results: results.toSorted(), journal: journal.toSorted(), ...rest },
});

const UNGROUPED: HandlerOptions = { type: 'shared', transactional: { group: false } };
const SHAPES: readonly { readonly title: string; readonly shape: Shape; readonly options: HandlerOptions }[] = [
  { title: 'single messages on Shared', shape: 'single', options: { type: 'shared' } },
  { title: 'single messages on Shared without groups', shape: 'single', options: UNGROUPED },
  { title: 'single messages on Exclusive', shape: 'single', options: { type: 'exclusive' } },
  { title: 'single messages in order', shape: 'single', options: { type: 'failover', ordering: 'partition' } },
  { title: 'a producer batch on Shared', shape: 'batch', options: { type: 'shared' } },
  { title: 'a producer batch on Shared without groups', shape: 'batch', options: UNGROUPED },
  { title: 'a producer batch on Failover', shape: 'batch', options: { type: 'failover', ordering: 'partition' } },
];

describe.each(SHAPES)('a transactional handler with $title', ({ shape, options }) => {
  it('publishes each outgoing message exactly once when no fault is injected', async () => {
    const { end } = await run(shape, options, { at: 0, fault: 'throws' });
    expect(sorted(end)).toEqual(sorted(WHOLE));
  });

  it.each<Fault>(FAULTS)(
    'publishes each outgoing message exactly once when the fault "%s" is injected at any one transport call',
    async (fault) => {
      const { counted } = await run(shape, options, { at: 0, fault });
      expect(counted).toBeGreaterThan(20);
      // The first two are the question at start whether there are transactions: that fails the start, as it must.
      for (const at of callsToFail(fault, 3, counted)) {
        const { end, hit } = await run(shape, options, { at, fault });
        expect(sorted(end), `call ${at} (${hit ?? 'not reached'})`).toEqual(sorted(WHOLE));
      }
    },
  );
});
