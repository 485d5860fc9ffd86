// The recipes of docs/guides/fairness.md on three workers.
import { minutes, seconds } from 'pulsework';
import type { FleetProcess } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { HANDLER_EVENTS } from './events.js';
import { billing, collectInto, distinct, orders } from './shop.js';
import { ids, startFleet } from './story.js';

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
