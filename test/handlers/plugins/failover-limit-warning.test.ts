// A `rateLimit` warns if its Failover handler can be active on several workers at once.
import { defineHandler, success, topic } from 'pulsework';
import { rateLimit } from 'pulsework/plugins';
import { expect, it, onTestFinished } from 'vitest';
import { World } from '../../support/fixtures/runtime-world.js';

async function start(sources: Record<string, unknown>) {
  const world = new World();
  onTestFinished(() => world.end());
  world.broker.createPartitionedTopic('mails', 2);
  const handlers = Object.entries(sources).map(([name, source]) =>
    defineHandler({ name, source: source as never, subscription: name, type: 'failover', handle: () => success() }),
  );
  await world.start({ handlers, plugins: [rateLimit({ perSecond: 50, by: 'handler' })] });
  const warned = () =>
    world.log.flatMap(({ message, fields }) => (message.includes('several Failover') ? fields['handlers'] : []));
  return { world, warned };
}

it('the warning at startup names the handlers with several topics or a pattern', async () => {
  const { warned } = await start({
    one: topic('a'),
    two: [topic('b'), topic('c')],
    pattern: { pattern: /tenant-.+/ },
  });

  expect(warned()).toEqual(['two, pattern']);
});

it('the first message of a second partition causes one warning, which names its handler', async () => {
  const { world, warned } = await start({ other: topic('a'), mailer: topic('mails') });
  const after = async (partition: number) => {
    await world.publish(`mails-partition-${partition}`, 1);
    await world.clock.advanceBy(2_000);
    return warned();
  };

  expect([await after(0), await after(1), await after(1)]).toEqual([[], ['mailer'], ['mailer']]);
});
