// Which starts of children are stored together. `fan-out.postgres.test.ts` shows that such a group shares a commit.
import { seconds } from 'pulsework';
import { Workflows, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { estimateMessageBytes } from '../../../../src/core/message/message-bytes.js';
import { fromRecordedMessage } from '../../../../src/core/records/recorded-outcome.js';
import { MAX_SHARED_START_BYTES, storesThatShareStarts } from '../../../../src/ports/shared-starts.js';
import { canJoinGroup } from '../../../../src/workflow/intake/grouped-starts.js';
import { World } from '../../../support/fixtures/runtime-world.js';
import { define } from '../../../support/workflow/fleet-tools.js';
import { storeWith } from '../../../support/workflow/store-with.js';

const [left, right] = [define('left', async () => null), define('right', async () => null)];

/**
 * Runs a parent on a store whose starts take a millisecond, and returns the ids of the starts that overlap.
 * @param startBytes pads each message of the parent to this size
 */
async function observe(start: (flow: ExtendedFlow) => Promise<unknown>[], startBytes?: number) {
  const world = new World();
  onTestFinished(() => world.end());
  const inner = memoryWorkflowStore();
  const idsByTime = new Map<number, string[]>();
  const store = storeWith(inner, {
    async start(key, ...rest) {
      if (key.name === 'left' || key.name === 'right') {
        idsByTime.set(world.clock.now(), [...(idsByTime.get(world.clock.now()) ?? []), key.id]);
        await new Promise<void>((resolve) => world.clock.setTimer(1, resolve));
      }
      return inner.start(key, ...rest);
    },
    async takeOutgoing(request) {
      return (await inner.takeOutgoing(request)).map((row) => {
        if (startBytes === undefined || row.key.name !== 'parent') return row;
        const padded = (padding: string) => ({ ...row.message, properties: { ...row.message.properties, padding } });
        const room = startBytes - estimateMessageBytes(fromRecordedMessage(padded('')).message);
        return { ...row, message: padded('x'.repeat(room)) };
      });
    },
  });
  storesThatShareStarts.add(store);
  const parent = define('parent', (flow) => flow.all(start(flow).map((child) => child.catch(() => 'rejected'))));
  const runtime = await world.start({ handlers: [] });
  const workflows = await Workflows.start({ runtime, store, definitions: [parent, left, right] });
  await workflows.start(parent, { id: 'A', input: null });
  await world.clock.advanceBy(seconds(1));

  expect(await workflows.describe(parent, 'A')).toMatchObject({ status: 'completed' });
  return { groups: [...idsByTime.values()].map((ids) => ids.join('')) };
}

it.each([
  { name: 'two children', types: [left, left], ids: 'ab', groups: ['ab'] },
  { name: 'children of two types', types: [left, left, right, right], ids: 'abcd', groups: ['ab', 'cd'] },
  { name: 'children with a repeated id', types: [left, left, left, left], ids: 'abac', groups: ['ab', 'ac'] },
])('the starts of $name form the groups $groups', async ({ types, ids, groups }) => {
  const seen = await observe((flow) => types.map((type, at) => flow.child(type, null, { id: ids[at] })));

  expect(seen.groups).toEqual(groups);
});

it('a signal between two starts ends the group', async () => {
  const { groups } = await observe((flow) => [
    ...['a', 'b'].map((id) => flow.child(left, null, { id })),
    flow.handle(left, 'x').signal('go', null),
    ...['c', 'd'].map((id) => flow.child(left, null, { id })),
  ]);

  expect(groups).toEqual(['ab', 'cd']);
});

it('detached children are started once, although each start has a reply', async () => {
  const { groups } = await observe((flow) =>
    ['a', 'b'].map((id) => flow.startChild(left, null, { id }).then(() => id)),
  );

  expect(groups).toEqual(['ab']);
});

it('a start joins a group up to a size of 16 KiB', async () => {
  const start = (flow: ExtendedFlow) => ['a', 'b'].map((id) => flow.child(left, null, { id }));

  expect((await observe(start, MAX_SHARED_START_BYTES)).groups).toEqual(['ab']);
  expect((await observe(start, MAX_SHARED_START_BYTES + 1)).groups).toEqual(['a', 'b']);
});

it.each<{ name: string; traits?: string[]; limits?: object; retry?: number; mayJoin: boolean }>([
  { name: 'a type without limits', traits: ['patch'], mayJoin: true },
  { name: 'a type that this worker does not run', mayJoin: false },
  { name: 'a type that has limits only in another release', traits: ['limits'], mayJoin: false },
  { name: 'a type that has limits only in an older version', traits: [], limits: { concurrency: 1 }, mayJoin: false },
  { name: 'a retried parent', traits: [], retry: 1, mayJoin: false },
])('a start of $name may join a group: $mayJoin', ({ traits, limits, retry, mayJoin }) => {
  const deps = {
    presenceOf: () => traits && { traits: traits.map((kind) => ({ kind })) },
    versions: () => [{ options: { limits } }, { options: {} }],
  };

  expect(canJoinGroup('left', { retry } as never, deps as never)).toBe(mayJoin);
});
