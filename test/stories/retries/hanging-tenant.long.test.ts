// The queue size of "Retry a tenant that fails alone" in docs/guides/handlers/outages.md.
import { hours, minutes, seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { loadRecipe } from '../support/runbook-commands.js';
import { startFleet } from '../support/story.js';

it('a tenant that hangs with 5 messages a second delays nobody for an hour, and stalls the others later', async () => {
  const sent = new Set<string>();
  const fleet = await startFleet(
    ({ sleep }) => {
      const callWebhook = (event: string, signal: AbortSignal) =>
        event === 'hangs' ? sleep(hours(1), signal) : sent.add(event);
      const { Webhooks } = loadRecipe('outages', 'webhooks.ts', { callWebhook }) as { Webhooks: new () => object };
      return { handlers: [Webhooks] };
    },
    { workers: 1 },
  );
  const lateMinutes: number[] = [];

  for (let minute = 1; minute <= 75; minute++) {
    for (let count = 0; count < 300; count++) await fleet.publish('events', 'hangs', { properties: { tenant: 'bad' } });
    await fleet.publish('events', `good-${minute}`, { properties: { tenant: 'good' } });
    await fleet.advanceBy(seconds(1));
    if (!sent.has(`good-${minute}`)) lateMinutes.push(minute);
    await fleet.advanceBy(minutes(1) - seconds(1));
  }

  expect(lateMinutes[0]).toBeGreaterThan(60);
});
