// Invalid calls from workflow code, steps and event senders are rejected with an explanation.
import { Runtime, minutes, seconds, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { testWorkflow } from 'pulsework/testing';
import {
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  stepFailure,
  type ExtendedFlow,
  type WorkflowError,
} from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

type Loose = Record<string, (...args: unknown[]) => Promise<unknown>>;

const START = { id: '1', input: null };
const job = (run: (flow: ExtendedFlow) => Promise<unknown>) =>
  defineWorkflow({ name: 'job', version: 1, input: z.null(), run: (flow) => run(flow) });
const loose = (run: (flow: Loose) => Promise<unknown>) => job((flow) => run(flow as unknown as Loose));
const strict = defineWorkflow({ name: 'strict', version: 1, input: z.number(), run: async (_flow, n) => n });

const CALLS: readonly [string, (flow: Loose) => Promise<unknown>, string][] = [
  ['an invalid child name', (flow) => flow['child']!('a/b', 1), 'a workflow name may contain only'],
  ['starting itself as a child', (flow) => flow['child']!('job', null, { id: '1' }), 'would otherwise wait for itself'],
  [
    'attributes in a Map',
    (flow) => flow['child']!('strict', 1, { attributes: new Map([['a', 'b']]) }),
    '"attributes" must be an object',
  ],
  [
    'URLSearchParams for setAttributes',
    (flow) => flow['setAttributes']!(new URLSearchParams('a=b')),
    'takes an object',
  ],
  ['attributes', (flow) => flow['child']!('strict', 1, { attributes: { a: 5 } }), '"attributes" must be an object'],
  ['null step options', (flow) => flow['step']!('s', () => 1, null), '"options" must be an object, got null'],
  ['null signal options', (flow) => flow['signal']!('s', null), '"options" must be an object, got null'],
  ['an invalid signal schema', (flow) => flow['signal']!('s', { payload: 5 }), '"payload" must be a Standard Schema'],
  [
    'a race of plain values',
    (flow) => flow['race']!({ a: 5 }),
    'flow.race() expects an object of promises returned by flow',
  ],
  [
    'a race of null',
    (flow) => flow['race']!(null),
    'flow.race() expects an object of promises returned by flow, got null',
  ],
  ['flow.all without an array', (flow) => flow['all']!(5), 'flow.all() expects an array, got 5'],
  ['a query without a function', async (flow) => flow['query']!('q', 5), 'flow.query() expects a name and a function'],
  [
    'flow.patched without a name',
    async (flow) => flow['patched']!(undefined),
    'flow.patched() needs the name of the change',
  ],
  [
    'a step inside a step',
    (flow) => flow['step']!('a', () => flow['step']!('b', () => 1)),
    'step "b" was requested inside',
  ],
  [
    'flow randomness inside a step',
    (flow) => flow['step']!('a', () => flow['uuid']!()),
    'flow.random() or flow.uuid() was called inside a step',
  ],
];

it.each(CALLS)('%s blocks the workflow with an explanation', async (_what, run, says) => {
  await using test = await testWorkflow([loose(run), strict]);
  await test.start('job', START);
  await test.advanceBy(seconds(1));

  expect(await test.describe('job', '1')).toMatchObject({
    status: 'blocked',
    error: { code: 'WORKFLOW_DIVERGED', message: expect.stringContaining(says) as string },
  });
});

it.each<[string, (flow: ExtendedFlow) => Promise<unknown>]>([
  ['in a step that does not await it', (flow) => flow.step('a', () => void flow.continueAsNew(1))],
  ['in a step that awaits it', (flow) => flow.step('a', () => flow.continueAsNew(1))],
  [
    'after a non-flow promise',
    async (flow) => {
      await new Promise<void>((resolve) => void flow.step('a', () => resolve()));
      return flow.continueAsNew(1);
    },
  ],
])('flow.continueAsNew %s blocks the workflow until it is corrected', async (_where, first) => {
  const job = (begin: typeof first) =>
    defineWorkflow({
      name: 'job',
      version: 1,
      input: z.number(),
      run: async (flow, n) => (n === 0 ? begin(flow) : 'second run'),
    });
  await using test = await testWorkflow(job(first));
  await test.start('job', { id: '1', input: 0 });
  await expect(test.result('job', '1')).rejects.toThrow(/blocked.*flow.continueAsNew\(\) was called inside a step/);

  await test.restart(job((flow) => flow.step('a', () => undefined).then(() => flow.continueAsNew(1))));

  expect(await test.result('job', '1')).toBe('second run');
});

const CHANGED: readonly [string, () => unknown, string][] = [
  ['a promise that was not awaited', () => ({ charge: Promise.resolve(1) }), '.charge is an instance of Promise'],
  ['a WeakMap', () => new WeakMap(), 'it is an instance of WeakMap'],
  ['a boxed number', () => [new Number(5)], '.0 is an instance of Number'],
  ['an invalid Date', () => new Date(Number.NaN), 'an invalid Date'],
  [
    'a getter that throws',
    () => ({
      get a() {
        throw new Error('no such');
      },
    }),
    'it cannot be read: no such',
  ],
  ['nesting that overflows the stack', () => nested(100_000), 'it cannot be read'],
];

function nested(levels: number): unknown {
  let value: unknown = 1;
  for (let i = 0; i < levels; i++) value = [value];
  return value;
}

it.each(CHANGED)('%s is rejected as a step result and as a workflow input', async (_what, make, says) => {
  const run = job((flow) => flow.step('s', make as () => number));
  const open = defineWorkflow({ name: 'open', version: 1, input: z.unknown(), run: async () => 1 });
  await using test = await testWorkflow([run, open]);
  await test.start(run, START);

  await expect(test.result(run, '1')).rejects.toThrow(says);
  await expect(test.start(open, { id: '2', input: make() })).rejects.toMatchObject({
    code: 'WORKFLOW_VALUE_INVALID',
    message: expect.stringContaining(says) as string,
  });
});

describe('a parent workflow is notified that its child workflow could not start', () => {
  it('because the input is invalid', async () => {
    const parent = job((flow) =>
      flow.child('strict', 'no number').catch((error: unknown) => {
        const { code, message } = error as WorkflowError;
        return { code, message };
      }),
    );
    await using test = await testWorkflow([parent, strict]);
    await test.start(parent, START);

    await expect(test.result(parent, '1')).resolves.toMatchObject({
      code: 'WORKFLOW_FAILED',
      message: expect.stringContaining('its input does not match the schema') as string,
    });
  });

  it('because a workflow with that id already exists', async () => {
    const parent = job((flow) => flow.child(strict, 1, { id: 'taken' }));
    await using test = await testWorkflow([parent, strict]);
    await test.start(strict, { id: 'taken', input: 5 });
    await test.start(parent, START);

    await expect(test.result(parent, '1')).rejects.toThrow('workflow "strict" "taken" already exists');
    expect(await test.result(strict, 'taken')).toBe(5);
  });

  it("because the child's name and id are those of the parent's own parent", async () => {
    const first = job((flow) => flow.child('second', null, { id: 's' }));
    const run = (flow: ExtendedFlow): Promise<unknown> => flow.child('job', null, { id: '1' });
    const second = defineWorkflow({ name: 'second', version: 1, input: z.null(), run });
    await using test = await testWorkflow([first, second]);
    await test.start(first, START);

    await expect(test.result(first, '1')).rejects.toThrow('workflow "job" "1" already exists');
  });
});

describe('workflow query handlers', () => {
  it('fail if they return non-serialisable data or request a step', async () => {
    const asked = job(async (flow) => {
      flow.query('pattern', () => /a/);
      flow.query('later', async () => 5);
      flow.query('step', () => flow.step('x', () => 1));
      await flow.signal('end');
    });
    await using test = await testWorkflow(asked);
    await test.start(asked, START);
    await test.advanceBy(1);

    await expect(test.query(asked, '1', 'pattern')).rejects.toMatchObject({ code: 'WORKFLOW_VALUE_INVALID' });
    expect(await test.query(asked, '1', 'later')).toBe(5);
    await expect(test.query(asked, '1', 'step')).rejects.toThrow('was requested inside a step or a query');
  });
});

const EVENTS: readonly (readonly [string, Record<string, unknown>, string])[] = [
  ["a child's end with a null error", { kind: 'child-ended', payload: { run: 1, at: 0, error: null } }, '"payload"'],
  ['a null parent', { kind: 'start', id: 'x', input: null, parent: null }, '"parent"'],
  [
    'an invalid parent name',
    { kind: 'start', id: 'x', input: null, parent: { name: 'a/b', id: 'x', run: 1, at: 0 } },
    '"parent"',
  ],
  [
    'an excessive retry delay',
    { kind: 'step-done', payload: { run: 1, at: 0, attempt: 1, error: { name: 'E', message: 'm' }, retry: 1e300 } },
    '"payload"',
  ],
];

it.each(EVENTS)('an event with %s is dead-lettered, and the workflow continues', async (_what, event, says) => {
  const waiting = job((flow) => flow.child('waits', null));
  const waits = defineWorkflow({ name: 'waits', version: 1, input: z.null(), run: (flow) => flow.signal('end') });
  await using test = await testWorkflow([waiting, waits]);
  await test.start(waiting, START);
  await test.advanceBy(1);
  const events = topic<Record<string, unknown>>('pulsework-workflow-job');
  const published = test.runtime.publisher(events).publish({ v: 1, id: '1', eventId: 'e', ...event }, { key: '1' });
  await test.advanceBy(minutes(1));
  await published;

  expect(await test.deadLetters(waiting)).toEqual([expect.stringContaining(says)]);
  await test.signal('waits', 'job/1/1/0', 'end', 'well');
  expect(await test.result(waiting, '1')).toBe('well');
});

it('the workflow API rejects invalid options and invalid list filters, and names the invalid field', async () => {
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger: silent() });
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [strict] });
  const handle = await workflows.start(strict, { id: '1', input: 1 });
  const nothing = null as never;

  await expect(workflows.list(nothing)).rejects.toThrow('"filter" must be an object, got null');
  await expect(workflows.signal(strict, '1', 's', 1, nothing)).rejects.toThrow('"options" must be an object');
  await expect(handle.result(nothing)).rejects.toThrow('"options" must be an object');
  expect(() => workflows.events(nothing)).toThrow('"options" must be an object');
  expect(() => handle.events(nothing)).toThrow('"options" must be an object');
  const filter = { status: 'gone', name: 5, createdFromMs: 'x', after: {} } as never;
  await expect(workflows.list(filter)).rejects.toMatchObject({
    problems: [
      expect.stringContaining('"name" must be'),
      expect.stringContaining('"status" must be one of'),
      expect.stringContaining('"createdFromMs" must be epoch milliseconds'),
      expect.stringContaining('"after" must be a record'),
    ],
  });
  expect(() => runtime.drain({ timeoutMs: 5 } as never)).toThrow('unknown option "timeoutMs"');
  expect(() => runtime.drain(nothing)).toThrow('"options" must be an object');
  await runtime.drain();
});

it('stepFailure rejects invalid arguments', () => {
  const delivery = { properties: {} };

  expect(() => stepFailure(delivery, null as never)).toThrow('"reason" must be a string or an Error, got null');
  expect(() => stepFailure(delivery, 'x', null as never)).toThrow('"options" must be an object, got null');
  for (const retry of [Number.NaN, -1, Number.MAX_VALUE, 'soon', null, new Date()]) {
    expect(() => stepFailure(delivery, 'x', { retry } as never)).toThrow('"retry" must be true, false or milliseconds');
  }
});

function silent() {
  const nothing = (): void => undefined;
  return { debug: nothing, info: nothing, warn: nothing, error: nothing };
}
