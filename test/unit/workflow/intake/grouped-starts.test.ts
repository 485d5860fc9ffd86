// Which starts of children are stored together. `fan-out.postgres.test.ts` shows that such a group shares a commit.
import { seconds, type Plugin, type RuntimeOptions } from 'pulsework';
import {
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  type ExtendedFlow,
  type WorkflowOptions,
} from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { estimateMessageBytes } from '../../../../src/core/message/message-bytes.js';
import { fromRecordedMessage } from '../../../../src/core/formats/recorded-outcome.js';
import { MAX_SHARED_START_BYTES } from '../../../../src/ports/workflow/shared-starts.js';
import type { StartEvent } from '../../../../src/workflow/events/event-message.js';
import { canJoinGroup, storeStartGroup, type ChildStart } from '../../../../src/workflow/intake/grouped-starts.js';
import type { IntakeDependencies } from '../../../../src/workflow/intake/intake-dependencies.js';
import type { ReleaseTrait } from '../../../../src/workflow/rollouts/presence-entries.js';
import { ReleasePresence } from '../../../../src/workflow/rollouts/release-presence.js';
import { World } from '../../../support/fixtures/runtime-world.js';
import { define } from '../../../support/workflow/fleet-tools.js';
import { memoryRecords, storeIsDown } from '../../../support/workflow/memory-records.js';
import { addBuiltInTraits } from '../../../support/workflow/store-traits.js';
import { storeWith } from '../../../support/workflow/store-with.js';
import { testCodec } from '../../../support/workflow/test-codec.js';
import { intakeParts, runnableWorkflow } from '../../../support/workflow/worker-parts.js';

const left = define('left', async () => null);
const right = define('right', async () => null);
const reusable = defineWorkflow({
  name: 'reusable',
  version: 1,
  input: z.any(),
  idReuse: 'after-end',
  run: async () => null,
});
const CHILD_NAMES = ['left', 'right', 'reusable'];

interface Setup {
  /** Pads each message of the parent to this size. */
  readonly startBytes?: number;
  readonly sharesStarts?: boolean;
  readonly options?: Pick<RuntimeOptions, 'plugins' | 'workflowCodec'>;
}

/** Runs a parent on a store whose starts take a millisecond, and returns the ids of the starts that overlap. */
async function observe(start: (flow: ExtendedFlow) => Promise<unknown>[], setup: Setup = {}) {
  const { startBytes, sharesStarts = true, options } = setup;
  const world = new World();
  onTestFinished(() => world.end());
  const inner = memoryWorkflowStore();
  const idsByTime = new Map<number, string[]>();
  const store = storeWith(inner, {
    async start(key, ...rest) {
      if (CHILD_NAMES.includes(key.name)) {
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
  addBuiltInTraits(store, { sharesStarts });
  const parent = define('parent', (flow) => flow.all(start(flow).map((child) => child.catch(() => 'rejected'))));
  const runtime = await world.start({ handlers: [], ...options });
  const workflows = await Workflows.start({ runtime, store, definitions: [parent, left, right, reusable] });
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

const passThrough: Plugin = { name: 'pass', aroundPublish: (request, next) => next(request) };

it.each<Setup & { name: string; type?: string; groups: string[] }>([
  { name: 'a workflow codec', options: { workflowCodec: testCodec() }, groups: ['ab'] },
  { name: 'a publish plugin', options: { plugins: [passThrough] }, groups: ['a', 'b'] },
  { name: 'reusable ids', type: 'reusable', groups: ['a', 'b'] },
  { name: 'a store that gains nothing from groups', sharesStarts: false, groups: ['a', 'b'] },
])('with $name, two starts form the groups $groups', async ({ type = 'left', groups, ...setup }) => {
  const seen = await observe((flow) => ['a', 'b'].map((id) => flow.child(type, null, { id })), setup);

  expect(seen.groups).toEqual(groups);
});

it('a group has at most 32 starts', async () => {
  const ids = Array.from({ length: 34 }, (_, n) => `child-${n}`);

  const { groups } = await observe((flow) => ids.map((id) => flow.child(left, null, { id })));

  expect(groups).toEqual([ids.slice(0, 32).join(''), ids.slice(32).join('')]);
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

  expect((await observe(start, { startBytes: MAX_SHARED_START_BYTES })).groups).toEqual(['ab']);
  expect((await observe(start, { startBytes: MAX_SHARED_START_BYTES + 1 })).groups).toEqual(['a', 'b']);
});

const OTHER_TRAIT: ReleaseTrait = { kind: 'trigger-schema', version: 2, handler: 'fix', hash: 'other' };
const LIMIT: ReleaseTrait = { kind: 'limits', version: 2, type: { concurrency: 1 }, perKey: {} };

it.each<{
  name: string;
  traits?: ReleaseTrait[];
  older?: Partial<WorkflowOptions>;
  retry?: StartEvent['retry'];
  mayJoin: boolean;
}>([
  { name: 'a type without limits', traits: [OTHER_TRAIT], mayJoin: true },
  { name: 'a type that this worker does not run', mayJoin: false },
  { name: 'a type that has limits only in another release', traits: [LIMIT], mayJoin: false },
  {
    name: 'a type that has limits only in an older version',
    traits: [],
    older: { limits: { concurrency: 1 } },
    mayJoin: false,
  },
  { name: 'a retried parent', traits: [], retry: 'resume', mayJoin: false },
])('a start of $name may join a group: $mayJoin', async ({ traits, older, retry, mayJoin }) => {
  const parts = intakeParts((await memoryRecords()).records);
  const presence = traits && new ReleasePresence('left', traits, { ...parts, scanIntervalMs: 1_000 });
  await presence?.refresh();
  const versions = [runnableWorkflow('left', { version: 2 }), runnableWorkflow('left', older)];
  const deps = { ...parts, presenceOf: () => presence, versions: () => versions };

  expect(canJoinGroup('left', { v: 1, kind: 'start', id: 'a', retry }, deps)).toBe(mayJoin);
});

describe('a group of three starts', () => {
  /** Stores the starts "a", `middle` and "c". The id "taken" exists already, and the store fails for "down". */
  async function storeAround(middle: Partial<StartEvent>, isReplyStored: boolean) {
    const { store, records, start } = await memoryRecords();
    await start({ name: 'left', id: 'taken' });
    const create = store.start.bind(store);
    store.start = (key, ...rest) => (key.id === 'down' ? storeIsDown() : create(key, ...rest));
    const dispatched: string[] = [];
    const deps: IntakeDependencies = {
      ...intakeParts(records),
      versions: () => [runnableWorkflow('left')],
      dispatch: ({ id }) => void dispatched.push(id),
    };
    const starts = [{ id: 'a' }, middle, { id: 'c' }].map((fields, at): ChildStart => {
      const parent = { name: 'parent', id: 'A', run: 1, at };
      return {
        name: 'left',
        event: { v: 1, kind: 'start', id: 'b', input: null, parent, ...fields },
        context: undefined,
      };
    });
    let replies = 0;
    const complete = await storeStartGroup(starts, deps, async () => ((replies += 1), isReplyStored));
    return { complete, dispatched: dispatched.join(''), replies };
  }

  it.each([
    { name: 'is valid', middle: {}, complete: 3, dispatched: 'abc', replies: 0 },
    { name: 'is detached', middle: { detached: true }, complete: 3, dispatched: 'abc', replies: 1 },
    { name: 'has a taken id', middle: { id: 'taken' }, complete: 3, dispatched: 'ac', replies: 1 },
    { name: 'has an invalid input', middle: { input: 1 }, complete: 1, dispatched: 'a', replies: 0 },
    { name: 'has an overlong id', middle: { id: 'b'.repeat(100_000) }, complete: 1, dispatched: 'a', replies: 0 },
    { name: 'meets an outage', middle: { id: 'down' }, complete: 1, dispatched: 'a', replies: 0 },
  ])('completes $complete if the second $name', async ({ middle, complete, dispatched, replies }) => {
    expect(await storeAround(middle, true)).toEqual({ complete, dispatched, replies });
  });

  it('leaves a start to the relay if its reply has not reached the parent', async () => {
    expect(await storeAround({ detached: true }, false)).toMatchObject({ complete: 1 });
  });
});
