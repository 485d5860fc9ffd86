// Runs every cell of the table in docs/reference/guarantees.md on the embedded broker.
import { expect, it } from 'vitest';
import {
  defer,
  defineHandler,
  dependencyDown,
  fatal,
  fixedBackoff,
  hours,
  poison,
  retry,
  retryAfter,
  skip,
  success,
  topic,
  type HandlerOptions,
  type Outcome,
  type SubscriptionHealth,
} from '../../src/index.js';
import { embedded } from '../../src/embedded.js';
import { type CountedCall } from '../../src/testing.js';
import { FaultyTransport } from '../../src/testing/faults/faulty-transport.js';
import { World } from '../support/fixtures/runtime-world.js';
import { sectionOf, tableRows } from './markdown.js';

interface Ending {
  /** What a handler says to the message the first time. */
  readonly says: () => Outcome;
  readonly options?: HandlerOptions;
  /** The subscription types it is there for; all where nothing is said. */
  readonly on?: readonly string[];
}

const LONG_MS = hours(1);
const IN_ORDER = 'Key_Shared, ordering: key';
/** As on the brokers of today. */
const IN_ORDER_HERE = 'Key_Shared, ordering: key, a broker without PIP-493';
const LETTERS = { options: { retryTopic: true }, on: ['Shared', 'Key_Shared'] } as const;

/** By the words of the matrix's first column. */
const ENDINGS: Readonly<Record<string, Ending>> = {
  '`success()`': { says: () => success() },
  '`success(message)`': { says: () => success(topic('out').message(1)) },
  '`skip(reason)`': { says: () => skip('no') },
  '`retry()`': { says: () => retry() },
  '`retry()` on the last delivery': { says: () => retry(), options: { redelivery: { maxDeliveries: 1 } } },
  '`retryAfter(ms)`': { says: () => retryAfter(30) },
  '`retryAfter(hours(1))`, `retryTopic`': { says: () => retryAfter(LONG_MS), ...LETTERS },
  '`defer(ms)`': { says: () => defer(30) },
  '`defer(hours(1))`, `retryTopic`': { says: () => defer(LONG_MS), ...LETTERS },
  '`poison(reason)`': { says: () => poison('bad') },
  "`poison(reason)`, `deadLetter: 'skip'`": { says: () => poison('bad'), options: { deadLetter: 'skip' } },
  "`poison(reason)`, `deadLetter: 'block'`": {
    says: () => poison('bad'),
    options: { deadLetter: 'block' },
    on: ['Exclusive', 'Failover', 'Shared', 'Key_Shared'],
  },
  "`poison(reason)`, `onDeadLetter: 'block-key'`": {
    says: () => poison('bad'),
    options: { onDeadLetter: 'block-key' },
    on: [IN_ORDER, IN_ORDER_HERE],
  },
  '`dependencyDown(name)`': { says: () => dependencyDown('db', { retryAfterMs: 30 }) },
  '`fatal(reason)`': { says: () => fatal('stop') },
};

const TYPES: Readonly<Record<string, HandlerOptions>> = {
  Exclusive: { type: 'exclusive' },
  Failover: { type: 'failover' },
  Shared: { type: 'shared' },
  Key_Shared: { type: 'key-shared', ordering: 'none' },
  [IN_ORDER]: { type: 'key-shared', ordering: 'key' },
  [IN_ORDER_HERE]: { type: 'key-shared', ordering: 'key', orderedNegativeAck: 'disabled' },
};

interface Observed {
  readonly runs: number;
  readonly siblingRuns: number;
  readonly askedBack: boolean;
  readonly acknowledged: boolean;
  readonly published: number;
  readonly deadLetters: number;
  readonly retryLetters: number;
  readonly givenUpByChoice: boolean;
  /** What health says of the subscription at the end. */
  readonly state: SubscriptionHealth['state'] | undefined;
  readonly calls: readonly CountedCall[];
}

/** One message that ends with the outcome on its first run and succeeds afterwards; in a batch, with a sibling that succeeds. */
async function observe(outcome: string, type: string, batch: boolean, failAt = 0): Promise<Observed> {
  const world = new World();
  const calls: CountedCall[] = [];
  const inner = embedded({ broker: world.broker });
  const faulty = new FaultyTransport(inner, {
    at: failAt,
    fault: 'throws',
    clock: world.clock,
    onCall: (call) => void calls.push(call),
  });
  let runs = 0;
  let siblingRuns = 0;
  const { says, options = {} } = endingOf(outcome);
  const handler = defineHandler({
    name: 'h',
    source: topic('t'),
    subscription: 's',
    ...TYPES[type],
    ...options,
    redelivery: { maxDeliveries: 5, backoff: fixedBackoff(30), ...options.redelivery },
    handle: ({ payload }) => {
      if (payload === 'sibling') {
        siblingRuns++;
        return success();
      }
      return runs++ === 0 ? says() : success();
    },
  });
  const runtime = await world.start({ handlers: [handler], transport: faulty });
  if (batch) await world.publishBatch('t', ['message', 'sibling'], { key: 'k' });
  else await world.publish('t', 'message', { key: 'k' });
  const { retryTopic = false } = options;
  await world.clock.advanceBy(40_000 + (retryTopic === false ? 0 : LONG_MS));
  const state = runtime.health()[0]?.state;
  const deadLetters = (await world.deadLetters('t', 's')).length;
  const published = (await world.read('out')).length;
  const retryLetters = retryTopic === false ? 0 : (await world.read('t-s-RETRY')).length;
  const acknowledged = world.backlog('t', 's') + (retryTopic === false ? 0 : world.backlog('t-s-RETRY', 's')) === 0;
  const givenUpByChoice = world.reports.some(({ settlement }) => settlement === 'skip');
  await world.end();
  const ends = { acknowledged, published, deadLetters, retryLetters, givenUpByChoice, state };
  return { runs, siblingRuns, askedBack: calls.includes('redeliver'), ...ends, calls };
}

function endingOf(outcome: string): Ending {
  const ending = ENDINGS[outcome];
  if (ending === undefined) throw new Error(`no ending is called ${outcome}`);
  return ending;
}

/** The observed action, in the terms of the table. */
function actionOf(seen: Observed): string {
  if (!seen.acknowledged) return seen.state === 'degraded' ? 'block' : 'leave unacknowledged';
  if (seen.givenUpByChoice) return 'discard';
  if (seen.deadLetters > 0) return 'dead letter, ack';
  if (seen.retryLetters > 0) return 'retry topic, ack';
  if (seen.runs > 1) return seen.askedBack ? 'delayed nack' : 'in-memory retry';
  return seen.published > 0 ? 'publish, ack' : 'ack';
}

const rows = tableRows(sectionOf('docs/reference/guarantees.md', 'Actions by outcome'));

function documentedAction(outcome: string, type: string, batch: boolean): string | undefined {
  const [, shared, exclusive, ordered] = rows.find(([name]) => name === outcome) ?? [];
  if (type === 'Shared' || type === 'Key_Shared') {
    return batch && shared === 'delayed nack' ? 'in-memory retry' : shared;
  }
  if (type === 'Exclusive' || type === 'Failover') return exclusive;
  // With PIP-493, an ordered handler can nack an unbatched message.
  return type === IN_ORDER && !batch && shared === 'delayed nack' ? shared : ordered;
}

const cases = Object.entries(ENDINGS).flatMap(([outcome, { on = Object.keys(TYPES) }]) =>
  on.flatMap((type) => [false, true].map((batch) => ({ outcome, type, batch }))),
);

it('the documented table of broker actions has a row for each handler outcome', () => {
  expect(rows.map(([outcome]) => outcome)).toEqual(Object.keys(ENDINGS));
});

it.each(cases)(
  'the handler outcome $outcome on $type (batch: $batch) causes the documented broker action, even if a broker call fails',
  async ({ outcome, type, batch }) => {
    const normal = await observe(outcome, type, batch);
    const { acknowledged, runs, siblingRuns, deadLetters, retryLetters } = normal;

    expect(actionOf(normal)).toBe(documentedAction(outcome, type, batch));
    // If the message blocks or stops the runtime, its sibling may never start.
    expect(siblingRuns).toBe(batch && acknowledged ? 1 : Math.min(siblingRuns, 1));
    for (const [index, call] of normal.calls.entries()) {
      if (call === 'publisher') continue;
      const seen = await observe(outcome, type, batch, index + 1);
      expect(seen, `${call} fails`).toMatchObject({ acknowledged, runs, siblingRuns, deadLetters, retryLetters });
      expect(seen.published).toBeGreaterThanOrEqual(normal.published);
    }
  },
);
