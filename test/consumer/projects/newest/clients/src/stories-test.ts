// A handler with the checklist's rule saves orders while its real server is stopped. It has one attempt, so any error
// that the rule misses is a dead letter.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { Runtime, ServiceOutage, consoleLogger, defineHandler, minutes, success, topic, type Plugin } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { CREATE_ORDERS, prismaAt } from './prisma-client.js';
import { ServerProcess } from './server-process.js';
import { PostgresServer } from './servers/postgres/postgres-server.js';
import { HOST, ignore } from './trials.js';

interface Order {
  readonly id: string;
  readonly cents: number;
}

interface Database {
  save(order: Order): Promise<unknown>;
  savedIds(): Promise<string[]>;
  stop(): Promise<void>;
  start(): Promise<void>;
}

const orders = topic<Order>('orders');
const VALID_IDS = Array.from({ length: 20 }, (_, index) => `order-${index}`);

async function withPrisma(): Promise<Database> {
  const server = await PostgresServer.start();
  const prisma = prismaAt(server.url);
  await prisma.$executeRawUnsafe(CREATE_ORDERS);
  return {
    save: (order) => prisma.order.createMany({ data: order, skipDuplicates: true }),
    savedIds: async () => (await prisma.order.findMany()).map(({ id }) => id),
    stop: () => server.crash(),
    start: () => server.recover(),
  };
}

async function withIoredis(): Promise<Database> {
  const server = await ServerProcess.redis();
  const redis = new Redis({ host: HOST, port: server.port, maxRetriesPerRequest: 0 }).on('error', ignore);
  return {
    save: ({ id, cents }) => redis.zadd('orders', cents, id),
    savedIds: () => redis.zrange('orders', '0', '-1'),
    stop: () => server.stop(),
    start: () => server.start(),
  };
}

async function until(condition: () => boolean): Promise<void> {
  while (!condition()) await setTimeout(20);
}

for (const [client, open] of Object.entries({ Prisma: withPrisma, ioredis: withIoredis })) {
  test(`a handler that uses ${client} dead-letters only the invalid order`, { timeout: minutes(3) }, async (t) => {
    const database = await open();
    const outcomes: string[] = [];
    const deadLetters: string[] = [];
    const recorder: Plugin = {
      name: 'recorder',
      onSettled: ({ outcome }) => void outcomes.push(outcome),
      onDeadLettered: ({ key }) => void deadLetters.push(String(key)),
    };
    const successCount = (): number => outcomes.filter((outcome) => outcome === 'success').length;
    const records = defineHandler({
      name: 'records',
      source: orders,
      subscription: 'records',
      redelivery: { maxDeliveries: 1 },
      outage: [{ dependency: 'database', errors: [ServiceOutage] }],
      handle: ({ payload }) => database.save(payload).then(() => success()),
    });
    const logger = consoleLogger({ level: 'silent' });
    const runtime = await Runtime.start({ transport: embedded(), handlers: [records], plugins: [recorder], logger });
    t.after(() => runtime.drain());
    const place = (id: string, cents: number) => runtime.publisher(orders).publish({ id, cents }, { key: id });

    await database.stop();
    for (const id of VALID_IDS) await place(id, 100);
    await until(() => outcomes.length >= 3);
    await database.start();
    await until(() => successCount() + deadLetters.length >= VALID_IDS.length);
    await runtime.publisher(orders).publish(JSON.parse('{ "id": "invalid", "cents": "many" }'), { key: 'invalid' });
    await until(() => deadLetters.includes('invalid'));

    assert.deepEqual(deadLetters, ['invalid']);
    assert.deepEqual((await database.savedIds()).toSorted(), VALID_IDS.toSorted());
  });
}
