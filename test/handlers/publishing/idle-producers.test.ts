// Which idle producers a worker closes. It looks for them every ten minutes.
import { minutes, seconds, topic, type Transport } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { expect, it, onTestFinished, vi } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { World } from '../../support/fixtures/runtime-world.js';

async function start(createAnswer: (world: World) => Transport['isAutoCreationOff']) {
  const world = new World();
  onTestFinished(() => world.end());
  const transport = Object.assign(embedded({ broker: world.broker }), { isAutoCreationOff: createAnswer(world) });
  const open = vi.spyOn(transport, 'publisher');
  const runtime = await world.start({ transport, handlers: [] });
  const publishAndWait = (names: readonly string[], ms: number) =>
    Promise.all([...names.map((name) => runtime.publisher(topic(name)).publish(1)), world.clock.advanceBy(ms)]);
  return { open, publishAndWait };
}

it('a worker asks only once whether a topic needs its producer', async () => {
  const ask = vi.fn(async () => true);
  const { publishAndWait } = await start(() => ask);
  await publishAndWait(['idle'], minutes(5));
  for (let sweep = 0; sweep < 5; sweep++) await publishAndWait(['busy'], minutes(9));

  expect(ask.mock.calls).toEqual([['persistent://public/default/idle']]);
});

it('a producer stays open if it is used while the broker answers', async () => {
  const { open, publishAndWait } = await start(
    ({ clock }) =>
      () =>
        sleep(clock, seconds(20)).then(() => false),
  );
  await publishAndWait(['out'], minutes(20) + seconds(10));
  await publishAndWait(['out'], minutes(1));
  await publishAndWait(['out'], seconds(1));

  expect(open).toHaveBeenCalledTimes(1);
});

it('a worker keeps at most 1,000 idle producers if its transport cannot tell whether topics need them', async () => {
  const { open, publishAndWait } = await start(() => undefined);
  const names = Array.from({ length: 1_002 }, (_, index) => `tenant-${index}`);
  await publishAndWait(names, minutes(21));
  open.mockClear();
  await publishAndWait(names.slice(0, 5), seconds(1));

  expect(open.mock.calls.map(([name]) => name.split('/').at(-1))).toEqual(['tenant-0', 'tenant-1']);
});
