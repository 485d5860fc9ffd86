// The recipes of docs/guides/handlers/tenants.md on three workers.
import * as pulsework from 'pulsework';
import { days, idempotent, memoryIdempotencyStore, minutes, seconds, topic, type HandlerOptions } from 'pulsework';
import * as decorators from 'pulsework/decorators';
import type { FleetProcess, TestFleet } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { HANDLER_EVENTS } from '../support/events.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { billing, collectInto, distinct, orders } from '../support/shop.js';
import { ids, startFleet } from '../support/story.js';

it.each(HANDLER_EVENTS)('a small tenant does not wait behind a burst after %s', async (_, event) => {
  const sent: string[] = [];
  const fleet = await startFleet(({ sleep }) =>
    billing((delivery) => sleep(seconds(20)).then(() => collectInto(sent)(delivery)), {
      fairness: { by: ({ properties }) => properties['tenant'], maxConcurrent: 4, ratePerSecond: 50 },
      timeoutMs: seconds(30),
    }),
  );
  const burst = ids('mail', 300);
  for (const id of burst) await fleet.publish(orders, id, { properties: { tenant: 'large' } });
  await fleet.advanceBy(seconds(1));
  await event(fleet);
  await fleet.publish(orders, 'urgent', { properties: { tenant: 'small' } });
  await fleet.advanceBy(seconds(30));
  expect(sent).toContain('urgent');
  await fleet.advanceBy(minutes(30));
  expect(distinct(sent)).toEqual([...burst, 'urgent']);
});

it('a deploy that raises maxLaneMessages lets a small tenant pass a burst that filled the buffers', async () => {
  const sent: string[] = [];
  const release =
    (maxLaneMessages: number) =>
    ({ sleep }: FleetProcess) =>
      billing((delivery) => sleep(seconds(20)).then(() => collectInto(sent)(delivery)), {
        fairness: { by: ({ properties }) => properties['tenant'], maxConcurrent: 1 },
        maxLaneMessages,
      });
  const fleet = await startFleet(release(5));
  for (const id of ids('mail', 300)) await fleet.publish(orders, id, { properties: { tenant: 'large' } });
  await fleet.publish(orders, 'urgent', { properties: { tenant: 'small' } });
  await fleet.advanceBy(minutes(1));
  expect(sent).not.toContain('urgent');
  await fleet.deploy(release(1_000));
  await fleet.advanceBy(seconds(30));
  expect(sent).toContain('urgent');
});

describe.each([
  ['fast', 50],
  ['slow', seconds(2)],
])("the guide's flood recipe with %s sends", (_, sendMs) => {
  const mails = topic<string>('mails');

  /** `options` are added to both handlers. */
  async function startMailer(optionsOf: (source: { readonly name: string }) => HandlerOptions = () => ({})) {
    const sent: string[] = [];
    const fleet = await startFleet(({ sleep }) => {
      const send = (address: string) => sleep(sendMs).then(() => void sent.push(address));
      const Subscribe = (source: never, own: object) => decorators.Subscribe(source, { ...own, ...optionsOf(source) });
      const require = (name: string) => (name === 'pulsework' ? pulsework : { ...decorators, Subscribe });
      const { Mailer } = loadRecipe('tenants', 'mailer.ts', { send, require }) as { Mailer: new () => object };
      return { handlers: [Mailer] };
    });
    return { fleet, sent };
  }

  async function publishFlood(fleet: TestFleet, flood: readonly string[]) {
    for (const address of flood) await fleet.publish(mails, address, { properties: { tenant: 'large' } });
  }

  it('serves a small tenant during a flood, and sends every mail once', async () => {
    const { fleet, sent } = await startMailer();
    const flood = ids('news', 300);
    await publishFlood(fleet, flood);
    await fleet.publish(mails, 'reset', { properties: { tenant: 'small' } });
    await fleet.advanceBy(1.5 * sendMs);
    expect(sent).toContain('reset');
    await fleet.advanceBy(minutes(1));
    expect(sent.toSorted()).toEqual([...flood, 'reset']);
  });

  it('sends each mail of a duplicated flood once if both handlers are idempotent', async () => {
    const store = memoryIdempotencyStore();
    const { fleet, sent } = await startMailer(({ name }) => ({
      idempotent: idempotent({ key: ({ payload }) => String(payload), scope: name, store, ttlMs: days(7) }),
    }));
    const flood = ids('news', 40);
    await publishFlood(fleet, [...flood, ...flood]);
    await fleet.advanceBy(minutes(2));

    expect(sent.toSorted()).toEqual(flood);
    expect(fleet.published('mails-overflow').length).toBeGreaterThan(flood.length / 2);
    expect(fleet.published('mails-overflow').length).toBeLessThanOrEqual(2 * flood.length);
  });
});
