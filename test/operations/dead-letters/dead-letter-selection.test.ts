// A redrive or purge touches only the letters that the operator was shown.
import { Runtime, consoleLogger, poison, topic } from 'pulsework';
import { embedded, type EmbeddedBroker } from 'pulsework/embedded';
import type { PurgeOptions } from 'pulsework/operations';
import { beforeEach, expect, it, onTestFinished } from 'vitest';
import { normalizeReason } from '../../../src/tools/operations/dead-letters/fingerprint.js';
import { DeadLetterWorld, listAll, numbersOf, until } from '../../support/fixtures/dead-letter-world.js';
import { storeLetter } from '../../support/fixtures/letter-dashboard.js';

let broker: EmbeddedBroker;
let world: DeadLetterWorld;

beforeEach(() => {
  broker = embedded().broker;
  world = new DeadLetterWorld(() => embedded({ broker }));
});

/** Dead-letters message `n` with reason `n`. */
async function failWith(reasons: readonly (string | Error)[], properties: Record<string, string> = {}): Promise<void> {
  let dead = 0;
  const plugins = [{ name: 'count', onDeadLettered: () => void (dead += 1) }];
  const handlers = [world.handler({ concurrency: 1 })];
  const logger = consoleLogger({ level: 'silent' });
  const runtime = await Runtime.start({ transport: world.transport(), handlers, plugins, logger });
  onTestFinished(async () => {
    await runtime.close();
  });
  world.outcome = ({ payload }) => poison(reasons[(payload as { n: number }).n]!);
  for (const n of reasons.keys()) await runtime.publisher(topic(world.source)).publish({ n }, { properties });
  await until(() => dead === reasons.length);
}

const gatewayError = (message: string): Error => new Error(message);
const remaining = async (): Promise<number[]> => numbersOf(await listAll(world.letters()));

it('unrelated errors thrown by one function form separate dead letter groups, and purging one group does not delete the other', async () => {
  await failWith(['test card used', 'gateway answered 503', 'gateway answered 502'].map(gatewayError));
  const { groups } = await world.letters().groups();

  await world.letters().purge({ fingerprint: groups[1]!.fingerprint });

  expect(groups.map(({ count, reason }) => [count, reason])).toEqual([
    [2, 'gateway answered 503'],
    [1, 'test card used'],
  ]);
  expect(await remaining()).toEqual([1, 2]);
});

it('the same error thrown by two functions forms two dead letter groups', async () => {
  const ledgerError = (message: string): Error => new Error(message);
  await failWith([gatewayError('timeout'), gatewayError('timeout'), ledgerError('timeout')]);

  expect((await world.letters().groups()).groups).toMatchObject([
    { count: 2, fingerprint: expect.stringMatching(/^Error at gatewayError .* - timeout$/) },
    { count: 1, fingerprint: expect.stringMatching(/^Error at ledgerError .* - timeout$/) },
  ]);
});

it('filtering by a pulsework-fingerprint value selects all dead letters with that value, even if their reasons differ', async () => {
  await failWith([gatewayError('test card used'), gatewayError('timeout'), 'no error']);
  const [first] = await listAll(world.letters());

  const found = await listAll(world.letters(), { fingerprint: first!.properties['pulsework-fingerprint'] });

  expect(numbersOf(found)).toEqual([0, 1]);
});

it('two errors without a stack that differ only by their cause get fingerprints that select one dead letter each', async () => {
  const errors = [new Error('fetch failed'), new Error('fetch failed', { cause: new Error('certificate expired') })];
  await failWith(errors.map((error) => Object.assign(error, { stack: '' })));
  const { groups } = await world.letters().groups();

  const counts = [];
  for (const { fingerprint } of groups) counts.push((await listAll(world.letters(), { fingerprint })).length);

  expect(counts).toEqual([1, 1]);
});

it('dead letters whose failure reasons differ only by an email address form one group', async () => {
  await failWith(['ann@example.com', 'bob.k2@mail.example.org', 'zoë@example.de'].map((to) => `no mailbox for ${to}`));

  expect((await world.letters().groups()).groups).toMatchObject([{ count: 3, fingerprint: 'no mailbox for #' }]);
});

it.each([
  ['charge ch_3MtwBwLkdIwHu7ix failed', 'charge ch_# failed'],
  ['no customer cus_NffrFeUfNVHib', 'no customer cus_#'],
  ['12.50 exceeds 7 on 2025-03-01', '# exceeds # on #'],
  ['connect ECONNREFUSED 10.0.0.7:5432', 'connect ECONNREFUSED #'],
  ['user <ann@example.com> in 6ba7b810-9dad-11d1-80b4-00c04fd430c8', 'user <#> in #'],
  ['ERR_HTTP2_STREAM_ERROR in "payments"', 'ERR_HTTP#_STREAM_ERROR in "payments"'],
])('the reason %j is normalised to %j', (reason, expected) => {
  expect(normalizeReason(reason)).toBe(expected);
});

it('a dry run of a purge lists the distinct failure reasons, with one example for reasons that differ only by an id', async () => {
  const missing = [1, 2, 3, 4, 5].map((id) => `order ${id} is missing`);
  await failWith([...missing, 'status 503', 'status 503', 'status 402']);

  expect((await world.letters().purge({ all: true, dryRun: true })).reasons).toEqual([
    { reason: 'order 1 is missing', count: 5, isExample: true },
    { reason: 'status 503', count: 2, isExample: false },
    { reason: 'status 402', count: 1, isExample: false },
  ]);
});

const MOVE_MARKS = { 'pulsework-moved-for': 'other', 'pulsework-moved-from': '9:9:-1' };

it("a dead letter inherits the original message's user properties, but not internal ones such as pulsework-chunks", async () => {
  await failWith(['no'], { ...MOVE_MARKS, 'pulsework-entry': 'null', 'pulsework-chunks': '[]', tenant: 'acme' });

  const [letter] = await listAll(world.letters());

  expect(Object.keys(letter!.properties).filter((name) => /moved|entry|chunks|tenant/.test(name))).toEqual(['tenant']);
  expect(letter!.payload).toEqual({ n: 0 });
});

it("a dead letter with another producer's pulsework-moved-from property keeps its id and survives an unrelated purge", async () => {
  for (const n of [0, 1]) await storeLetter(world, `k${n}`, `{"n":${n}}`, MOVE_MARKS);

  await world.letters().purge({ key: 'no-such-key' });

  const letters = await listAll(world.letters());
  expect(numbersOf(letters)).toEqual([0, 1]);
  expect(letters.map(({ id }) => id)).not.toContain('9:9:-1');
});

it.each([
  { key: undefined },
  { ids: null },
  { key: null },
  { handler: undefined, since: undefined, limit: 5 },
  { topic: 'orders-billing-DLQ', subscription: 'billing', fingerprint: undefined },
  { topic: undefined },
])('a purge whose filters have no value is rejected and deletes nothing (%o)', async (selection) => {
  await world.store(2);

  await expect(world.letters().purge(selection as PurgeOptions)).rejects.toThrow('no filter has a value');
  expect(await remaining()).toEqual([0, 1]);
});

it.each([undefined, { limit: 1 }, { all: false }])(
  'a purge with %o is rejected and deletes nothing',
  async (options) => {
    await world.store(2);

    await expect(world.letters().purge(options)).rejects.toThrow('nothing is selected');
    expect(await remaining()).toEqual([0, 1]);
  },
);

it.each<[PurgeOptions, number[]]>([
  [{ handler: 'charge', since: undefined }, []],
  [{ handler: null }, [0, 1]],
  [{ ids: [] }, [0, 1]],
  [{ search: 'K1' }, [0]],
  [{ all: true, dryRun: undefined }, []],
])('a purge with the filter %o leaves the dead letters %j', async (selection, expected) => {
  await world.store(2);

  await world.letters().purge(selection);

  expect(await remaining()).toEqual(expected);
});
