// During a cluster outage, the wire client logs the first lines and then a count, regardless of the number of topics.
import { expect, it } from 'vitest';
import type { LogFields } from '../../../../../../src/index.js';
import { WireClient } from '../../../../../../src/wire.js';
import { SocketClock, WireServer } from '../../../../../support/fakes/wire-server.js';

it('a broker outage under a hundred subscriptions logs each cause once and counts the repeats', async () => {
  const clock = new SocketClock();
  const lines: { readonly message: string; readonly fields: LogFields | undefined }[] = [];
  const log = (message: string, fields?: LogFields): void => void lines.push({ message, fields });
  const logger = { debug: () => undefined, info: log, warn: log, error: log };
  const server = await WireServer.start();
  const options = { clock, logger, random: () => 0.5, reconnectMinMs: 10_000, reconnectMaxMs: 20_000 };
  const client = new WireClient({ serviceUrl: server.url, ...options });
  const topics = Array.from({ length: 100 }, (_, i) => `topic-${i}`);
  for (const topic of topics) await client.subscribe({ topics: [topic], subscription: `s-${topic}` });
  await server.close();
  await clock.advanceUntil(() => lines.some(({ message }) => message === 'calls are still failing'));

  expect(lines.map(({ message }) => message).filter((message) => message !== 'progress is still stalled')).toEqual([
    'broker connection failed or was lost',
    'progress stalled',
    'calls are still failing',
  ]);
  const failures = lines.find(({ message }) => message === 'calls are still failing')?.fields?.['failures'];
  const counts = Object.entries(failures as Record<string, number>);
  const reconnects = counts.filter(([line]) =>
    /^subscription "?s-topic-\d+"? on \S*topic-\d+.* reconnect failed$/.test(line),
  );
  expect(reconnects).toHaveLength(1);
  expect(reconnects[0]?.[1]).toBeGreaterThanOrEqual(100);
  await client.close();
  expect(clock.pendingTimers.length).toBe(0);
});
