// The result of a commit is unknown, and the input is not redelivered in time. Only the broker can say whether its partition may continue.
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { EmbeddedBroker, embedded, memoryMetadataStore } from '../../../src/embedded.js';
import { TransportError, defineHandler, minutes, seconds, success, topic, type Delivery } from '../../../src/index.js';
import { World, payloadOf } from '../../support/fixtures/runtime-world.js';

class TransactionalWorld extends World {
  override readonly broker = new EmbeddedBroker({ clock: this.clock, transactions: { store: memoryMetadataStore() } });
}

const out = topic('out');
let world: World;
let calls: unknown[];
let isCoordinatorDown: boolean;
beforeEach(() => {
  world = new TransactionalWorld();
  calls = [];
  isCoordinatorDown = false;
});
afterEach(() => world.end());

/** The first commit really ends with `result`, but the worker is not told. */
function transportThatHides(result: 'commit' | 'abort') {
  const transport = embedded({ broker: world.broker });
  const begin = transport.newTransaction.bind(transport);
  let commits = 0;
  transport.newTransaction = async (options) => {
    if (isCoordinatorDown) throw new TransportError('CONNECTION_LOST', 'unreachable', { retriable: true });
    const transaction = await begin(options);
    const ends = { commit: transaction.commit.bind(transaction), abort: transaction.abort.bind(transaction) };
    transaction.commit = async () => {
      if (++commits > 1) return ends.commit();
      await sleep(world.clock, seconds(1));
      await ends[result]();
      Object.defineProperty(transaction, 'state', { value: 'open' });
      throw new TransportError('TRANSACTION_OUTCOME_UNKNOWN', 'no answer', { retriable: false });
    };
    return transaction;
  };
  return transport;
}

async function handle({ key, payload }: Delivery) {
  if (key !== 'k') return sleep(world.clock, minutes(3)).then(() => success());
  calls.push(payload);
  return success(out.message(payload));
}

describe.each([
  ['exclusive', 'single messages'],
  ['failover', 'a producer batch'],
  ['failover', 'single messages'],
] as const)('on %s, with %s', (type, input) => {
  async function start(result: 'commit' | 'abort'): Promise<void> {
    const options = { type, ordering: 'partition', transactional: true, concurrency: 2 } as const;
    const handler = defineHandler({ name: 'h', source: 'in', subscription: 's', ...options, handle });
    await world.start({ handlers: [handler], transport: transportThatHides(result) });
    if (input === 'a producer batch') await world.publishBatch('in', [1, 2], { key: 'k' });
    else for (const value of [1, 2]) await world.publish('in', value, { key: 'k' });
  }

  async function outputAfter(ms: number): Promise<unknown[]> {
    await world.clock.advanceBy(ms);
    return (await world.read('out')).map(payloadOf);
  }

  it.for([
    ['abort', [1, 1, 2]],
    ['commit', [1, 2]],
  ] as const)('a partition stays in order after a hidden %s', async ([result, expected]) => {
    await start(result);
    for (const key of ['a', 'b']) await world.publish('in', 0, { key });

    expect(await outputAfter(minutes(10))).toEqual([1, 2]);
    expect(calls).toEqual(expected);
  });

  it('a partition waits until the broker can say that its input is committed', async () => {
    await start('commit');
    await world.clock.advanceBy(seconds(5));
    isCoordinatorDown = true;
    await world.clock.advanceBy(minutes(3));
    expect(calls).toEqual([1]);
    isCoordinatorDown = false;

    expect(await outputAfter(minutes(1))).toEqual([1, 2]);
    expect(calls).toEqual([1, 2]);
  });
});
