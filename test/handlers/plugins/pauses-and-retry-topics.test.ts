// The built-in plugins together with pauses and retry topics.
import { expect, it } from 'vitest';
import { defineHandler, retry, seconds, success, topic, type HandlerOptions } from '../../../src/index.js';
import { auditLog, rateLimit, type AuditRecord } from '../../../src/plugins.js';
import { World } from '../../support/fixtures/runtime-world.js';

const BASE = { name: 'h', source: topic<number>('in'), subscription: 's' };
const NUMBERS = [0, 1, 2, 3, 4, 5];

it.each<HandlerOptions>([
  { concurrency: 4 },
  { concurrency: 4, timeoutMs: 500, ackTimeoutMs: seconds(5) },
  { type: 'failover', concurrency: 1 },
  { type: 'key-shared', ordering: 'key' },
])('a run that waits for rateLimit starts only after a pause has ended, as its first attempt: %j', async (options) => {
  const world = new World();
  const runs: string[] = [];
  const handler = defineHandler({
    ...{ ...BASE, ...options },
    handle: ({ payload, attempt }) => (runs.push(`${payload}/${attempt}`), success()),
  });
  const runtime = await world.start({ handlers: [handler], plugins: [rateLimit({ perSecond: 1 })] });
  // A Failover consumer becomes active after a second.
  await world.clock.advanceBy(seconds(2));
  for (const n of NUMBERS) await world.publish('in', n, { key: 'k' });
  await world.clock.advanceBy(1_500);

  runtime.subscription('s', 'in').pause();
  await world.clock.advanceBy(seconds(30));
  expect(runs).toEqual(['0/1', '1/1']);

  runtime.subscription('s', 'in').resume();
  await world.clock.advanceBy(seconds(30));
  expect(options.type === undefined ? runs.toSorted() : runs).toEqual(NUMBERS.map((n) => `${n}/1`));
});

it('the audit records of a message keep its id on a retry topic', async () => {
  const world = new World();
  const records: AuditRecord[] = [];
  const originIds = new Set<string>();
  const handler = defineHandler({
    ...{ ...BASE, retryTopic: true },
    handle: ({ attempt, originId }) => (originIds.add(originId), attempt < 3 ? retry('busy') : success()),
  });
  await world.start({ handlers: [handler], plugins: [auditLog({ write: (record) => void records.push(record) })] });
  await world.publish('in', 1);
  await world.clock.advanceBy(seconds(30));

  const [id] = originIds;
  expect(records.map(({ messageId, strategy }) => [messageId, strategy])).toEqual([
    [id, 'republish'],
    [id, 'republish'],
    [id, undefined],
  ]);
});
