// Healthy messages keep moving while a few others hang or fail, as in docs/guides/handlers/outages.md.
import { dependencyDown, hours, minutes, seconds, success, topic, type HandlerOptions } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { loadRecipe } from '../support/runbook-commands.js';
import { billing, orders } from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';

const PARTIAL_OUTAGE_WARNING = 'handler keeps pausing for an outage although other messages succeed';

const countLogs = (fleet: TestFleet, text: string) => fleet.logs.filter(({ message }) => message.includes(text)).length;

/** The bank hangs or refuses for each order whose id begins with `bad`, until `bank.isHealthy` is set. */
async function openShop(fault: 'hangs' | 'refuses', options: HandlerOptions = {}) {
  const bank = { isHealthy: false, isDown: false };
  const waitMsById = new Map<string, number>();
  const fleet = await startFleet(
    ({ sleep, clock }) => ({
      status: false,
      ...billing(
        async ({ payload: id, signal, publishTimeMs }) => {
          const isFaulty = bank.isDown || (id.startsWith('bad') && !bank.isHealthy);
          await sleep(isFaulty && fault === 'hangs' ? hours(1) : 200, signal).catch(() => undefined);
          if (isFaulty) return dependencyDown('bank');
          waitMsById.set(id, clock.now() - publishTimeMs);
          return success();
        },
        { timeoutMs: seconds(20), concurrency: 32, ...options },
      ),
    }),
    { workers: 1 },
  );
  let goodCount = 0;
  /** Sends good orders for `ms`. The first of them each come with one of `bad`. */
  async function sendOrders(ms: number, bad: readonly string[] = [], gapMs = seconds(10)) {
    for (let index = 0; index < ms / gapMs; index++) {
      const badId = index % 3 === 0 ? bad[index / 3] : undefined;
      for (const id of [badId ?? [], `good-${goodCount++}`].flat()) await fleet.publish(orders, id, { key: id });
      await fleet.advanceBy(gapMs);
    }
  }
  const longestGoodWaitMs = () =>
    Math.max(...Array.from({ length: goodCount }, (_, index) => waitMsById.get(`good-${index}`) ?? Infinity));
  const chargedBadOrders = () => [...waitMsById.keys()].filter((id) => id.startsWith('bad')).toSorted();
  return { fleet, bank, sendOrders, longestGoodWaitMs, chargedBadOrders };
}

describe('a handler that reports an outage after its timeout', () => {
  const BAD = ids('bad', 20);

  it('keeps other orders moving while many hang, and charges those after they recover', async () => {
    const { fleet, bank, sendOrders, longestGoodWaitMs, chargedBadOrders } = await openShop('hangs');
    await sendOrders(minutes(20), BAD);
    bank.isHealthy = true;
    await fleet.advanceBy(minutes(30));

    expect(longestGoodWaitMs()).toBeLessThan(minutes(1));
    expect([chargedBadOrders(), fleet.deadLetters(orders)]).toEqual([BAD, []]);
  });

  it('dead-letters many orders that always hang, but only after four hours', async () => {
    const { fleet, sendOrders } = await openShop('hangs', { redelivery: { maxDeliveries: 8 } });
    await sendOrders(minutes(10), BAD.slice(0, 6));
    await sendOrders(minutes(220), [], seconds(15));
    expect(fleet.deadLetters(orders)).toEqual([]);

    await sendOrders(minutes(90), [], seconds(15));
    expect(fleet.deadLetters(orders)).toHaveLength(6);
  });

  it.each([
    { limit: 'maxHeld', options: { maxHeld: 16 } },
    { limit: 'maxHeldBytes', options: { maxHeldBytes: 16_000 } },
  ])('does not let hanging orders fill $limit if it has a retry topic', async ({ options }) => {
    const { fleet, sendOrders, longestGoodWaitMs } = await openShop('hangs', { retryTopic: true, ...options });
    for (const id of BAD) await fleet.publish(orders, id.padEnd(1_000), { key: id });
    await sendOrders(minutes(30), [], seconds(4));

    expect(longestGoodWaitMs()).toBeLessThan(minutes(1));
  });

  it('does not keep a hanging order in memory if it alone would fill maxHeldBytes', async () => {
    const maxHeldBytes = 16_000;
    const { fleet, sendOrders, longestGoodWaitMs } = await openShop('hangs', { retryTopic: true, maxHeldBytes });
    await sendOrders(minutes(3), BAD.slice(0, 5), seconds(4));
    await fleet.publish(orders, 'bad-large'.padEnd(maxHeldBytes), { key: 'large' });
    await sendOrders(minutes(30), [], seconds(4));

    expect(longestGoodWaitMs()).toBeLessThan(minutes(1));
  });

  it('dead-letters three orders that always hang within minutes', async () => {
    const { fleet, sendOrders } = await openShop('hangs', { redelivery: { maxDeliveries: 3 } });
    await sendOrders(minutes(10), BAD.slice(0, 3));

    expect([fleet.deadLetters(orders).length, countLogs(fleet, PARTIAL_OUTAGE_WARNING)]).toEqual([3, 0]);
  });

  it('dead-letters many hanging orders within minutes if it has ordering', async () => {
    const options = { type: 'key-shared', ordering: 'key', redelivery: { maxDeliveries: 2 } } as const;
    const { fleet, sendOrders } = await openShop('hangs', options);
    await sendOrders(minutes(30), BAD.slice(0, 6));

    expect(fleet.deadLetters(orders)).toHaveLength(6);
  });

  it('still pauses for a total outage while some orders wait alone', async () => {
    const { fleet, bank, sendOrders, chargedBadOrders, longestGoodWaitMs } = await openShop('hangs');
    await sendOrders(minutes(10), BAD);
    bank.isDown = true;
    await sendOrders(minutes(5));
    expect(fleet.worker(1).runtime.health()[0]?.pausedBy).toEqual(['outage']);

    await fleet.advanceBy(hours(5));
    Object.assign(bank, { isDown: false, isHealthy: true });
    await fleet.advanceBy(minutes(30));
    expect([chargedBadOrders(), fleet.deadLetters(orders)]).toEqual([BAD, []]);
    expect(longestGoodWaitMs()).toBeLessThan(hours(6));
  });
});

describe('the warning of a partial outage', () => {
  it('appears once if some orders always report an outage', async () => {
    const { fleet, sendOrders } = await openShop('refuses');
    await sendOrders(minutes(10), ids('bad', 12));

    expect(countLogs(fleet, PARTIAL_OUTAGE_WARNING)).toBe(1);
  });

  it('appears once if the orders that hang are 30% of the traffic', async () => {
    const { fleet } = await openShop('hangs', { concurrency: 64 });
    for (let n = 0; n < 3_000; n++) {
      await fleet.publish(orders, `${n > 180 && (n * 37) % 100 < 30 ? 'bad' : 'good'}-${n}`);
      await fleet.advanceBy(333);
    }

    expect(countLogs(fleet, PARTIAL_OUTAGE_WARNING)).toBe(1);
  });

  it.each([30, 60, 180])('does not appear if every order hangs for %i s, again and again', async (length) => {
    const { fleet, bank, sendOrders } = await openShop('hangs');
    for (let round = 0; round < 10; round++) {
      bank.isDown = round % 2 === 0;
      await sendOrders(seconds(length), [], seconds(2));
    }

    expect(countLogs(fleet, 'subscription paused')).toBeGreaterThan(0);
    expect(countLogs(fleet, PARTIAL_OUTAGE_WARNING)).toBe(0);
  });

  it('does not appear for repeated total outages', async () => {
    const { fleet, bank, sendOrders } = await openShop('refuses');
    for (let round = 0; round < 12; round++) {
      bank.isDown = round % 2 === 0;
      await sendOrders(minutes(1));
    }

    expect([countLogs(fleet, 'subscription paused'), countLogs(fleet, PARTIAL_OUTAGE_WARNING)]).toEqual([6, 0]);
  });
});

it.each(['hangs', 'refuses'])("the guide's webhook handler serves others while a tenant %s for 3 h", async (fault) => {
  const events = topic<string>('events');
  const sent: string[] = [];
  let isBroken = true;
  const fleet = await startFleet(({ sleep }) => {
    async function callWebhook(event: string, signal: AbortSignal) {
      const isFaulty = isBroken && event.startsWith('bad');
      await sleep(isFaulty && fault === 'hangs' ? hours(1) : 200, signal);
      if (isFaulty) throw new Error('connection refused');
      sent.push(event);
    }
    const { Webhooks } = loadRecipe('outages', 'webhooks.ts', { callWebhook }) as { Webhooks: new () => object };
    return { status: false, handlers: [Webhooks] };
  });
  const bad = ids('bad', 30);
  const good = ids('good', 30);
  for (const event of bad) await fleet.publish(events, event, { properties: { tenant: 'bad' } });
  for (const event of good) await fleet.publish(events, event, { properties: { tenant: event } });
  await fleet.advanceBy(seconds(1));
  expect(sent.toSorted()).toEqual(good);

  await fleet.restart();
  await fleet.advanceBy(hours(3));
  isBroken = false;
  await fleet.advanceBy(minutes(11));
  expect([sent.toSorted(), fleet.deadLetters(events)]).toEqual([[...bad, ...good], []]);
});
