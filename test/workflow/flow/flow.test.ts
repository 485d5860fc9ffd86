// Signals, races, children, random values and continueAsNew in workflow code.
import { days, hours, minutes, seconds, topic } from 'pulsework';
import { testWorkflow, workflowCrashes } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { problemLog } from '../../support/problem-log.js';

function workflow(run: (flow: ExtendedFlow, input: number) => Promise<unknown>, name = 'job') {
  return defineWorkflow({ name, version: 1, input: z.number(), run });
}

const START = { id: '1', input: 0 };

it('signals with the same name are each consumed once, in arrival order, even by concurrent waits', async () => {
  const Job = workflow(async (flow) => {
    const both = await flow.all([flow.signal('n'), flow.signal('n')]);
    await flow.sleep('nap', minutes(1));
    return [...both, await flow.signal('n'), await flow.signal('other')];
  });
  await using test = await testWorkflow(Job);
  await test.start(Job, START);
  for (const n of [1, 2, 3]) await test.signal(Job, '1', 'n', n);
  await test.signal(Job, '1', 'other', 'x');

  expect(await test.result(Job, '1')).toEqual([1, 2, 3, 'x']);
});

it('two different signals with the same event id are both delivered', async () => {
  const Job = workflow(async (flow) => [await flow.signal('paid'), await flow.signal('shipped')]);
  await using test = await testWorkflow(Job);
  await test.start(Job, START);
  for (const name of ['paid', 'shipped', 'paid']) await test.signal(Job, '1', name, name, { eventId: 'order-7' });

  expect(await test.result(Job, '1')).toEqual(['paid', 'shipped']);
});

it('a signal repeated with the same event id is delivered once', async () => {
  const Job = workflow(async (flow) => [await flow.signal('n'), await flow.signal('n')]);
  await using test = await testWorkflow(Job);
  await test.start(Job, START);
  for (const [value, eventId] of [
    [1, 'a'],
    [1, 'a'],
    [2, 'b'],
  ] as const) {
    await test.workflows.signal(Job, '1', 'n', value, { eventId });
  }

  expect(await test.result(Job, '1')).toEqual([1, 2]);
});

it("a signal that does not match the wait's schema is dropped, and the wait continues", async () => {
  const Job = workflow((flow) => flow.signal('n', { payload: z.number() }));
  await using test = await testWorkflow(Job);
  await test.start(Job, START);
  await test.signal(Job, '1', 'n', 'text');
  await test.signal(Job, '1', 'n', 5);

  expect(await test.result(Job, '1')).toBe(5);
});

it('a signal reaches a workflow while a step runs, and the workflow ends only after that step', async () => {
  let end: (value: string) => void = () => undefined;
  const log: string[] = [];
  const Job = workflow(async (flow) => {
    const step = flow.step('long', () => new Promise<string>((resolve) => (end = resolve)));
    const first = await flow.race({ step, stop: flow.signal('stop') });
    log.push(first.winner);
    return first;
  });
  await using test = await testWorkflow(Job);
  await test.start(Job, START);
  await test.signal(Job, '1', 'stop', 'now');
  expect(log).toContain('stop');
  expect((await test.describe(Job, '1'))?.status).toBe('running');
  end('late');

  expect(await test.result(Job, '1')).toEqual({ winner: 'stop', value: 'now' });
});

it("a signal wait that lost a race does not consume a later wait's signal", async () => {
  const Job = workflow(async (flow) => {
    const first = await flow.race({ a: flow.signal('a'), nap: flow.sleep('nap', minutes(1)) });
    return [first.winner, await flow.signal('a')];
  });
  await using test = await testWorkflow(Job);
  await test.start(Job, START);
  await test.advanceBy(minutes(1));
  await test.signal(Job, '1', 'a', 'for the second');
  test.kill();
  await test.restart();

  expect(await test.result(Job, '1')).toEqual(['nap', 'for the second']);
});

it.each<[string, (flow: ExtendedFlow) => Promise<unknown>]>([
  ['all', (flow) => flow.all([flow.signal('a'), flow.signal('b')])],
  ['race', (flow) => flow.race({ a: flow.signal('a'), b: flow.signal('b') })],
  ['all of races', (flow) => flow.all([flow.race({ a: flow.signal('a'), b: flow.signal('b') }), flow.signal('c')])],
])('a signal wait inside `%s` that lost a race does not consume a later signal', async (_what, inner) => {
  const Job = workflow(async (flow) => {
    const { winner } = await flow.race({ inner: inner(flow), late: flow.sleep('late', minutes(1)) });
    return [winner, await flow.signal('a')];
  });
  await using test = await testWorkflow(Job);
  await test.start(Job, START);
  await test.advanceBy(minutes(2));
  await test.signal(Job, '1', 'a', 7);

  expect(await test.result(Job, '1')).toEqual(['late', 7]);
});

it('awaiting a finished flow.race again inside flow.all returns the same winner', async () => {
  const Job = workflow(async (flow) => {
    const race = flow.race({ a: flow.signal('a'), b: flow.signal('b') });
    const first = await race;
    return [first, ...(await flow.all([race, flow.signal('c')]))];
  });
  await using test = await testWorkflow(Job);
  await test.start(Job, START);
  for (const name of ['a', 'c']) await test.signal(Job, '1', name, name);

  const won = { winner: 'a', value: 'a' };
  expect(await test.result(Job, '1')).toEqual([won, won, 'c']);
});

describe.each<[string, (flow: ExtendedFlow) => Promise<unknown>]>([
  ['a signal wait', (flow) => flow.signal('b')],
  ['a sleep', (flow) => flow.sleep('long', seconds(150))],
  ['a flow.all', (flow) => flow.all([flow.signal('a'), flow.signal('b')])],
  ['a nested flow.all', (flow) => flow.all([flow.all([flow.signal('a'), flow.signal('b')])])],
  ['a flow.race', (flow) => flow.race({ b: flow.signal('b'), c: flow.signal('c') })],
  [
    'a condition',
    (flow) => {
      let isMet = false;
      flow.onSignal('b', () => (isMet = true));
      return flow.condition('met', () => isMet);
    },
  ],
])('%s that lost a flow.race', (_what, create) => {
  it.each(['raced', 'awaited'])('ends on time when it is %s again', async (how) => {
    const run = async (flow: ExtendedFlow) => {
      const startedMs = flow.now();
      const wait = create(flow);
      while ((await flow.race({ wait, nap: flow.sleep('nap', minutes(1)) })).winner === 'nap') {
        if (how === 'awaited') await wait;
      }
      return flow.now() - startedMs;
    };
    const Job = defineWorkflow({ name: 'job', version: 1, input: z.number(), run });
    await using test = await testWorkflow(Job);
    await test.start(Job, START);
    await test.signal(Job, '1', 'a');
    await test.advanceBy(seconds(150));
    // The sleep needs no signal, so its run has ended by now.
    await test.signal(Job, '1', 'b', undefined, { requireRunning: false });

    expect(await test.result(Job, '1')).toBe(seconds(150));
  });
});

it('awaiting a finished flow.race or silencing its loser does not consume the next signal', async () => {
  const Job = workflow(async (flow) => {
    const a = flow.signal('a');
    const race = flow.race({ a, nap: flow.sleep('nap', minutes(1)) });
    await race;
    a.catch(() => undefined);
    await flow.all([race]);
    return flow.signal('a');
  });
  await using test = await testWorkflow(Job);
  await test.start(Job, START);
  await test.advanceBy(minutes(2));
  await test.signal(Job, '1', 'a', 'first');

  expect(await test.result(Job, '1')).toBe('first');
});

it('flow.all can be nested thousands of times', async () => {
  const Job = workflow(async (flow) => {
    let all: Promise<unknown> = flow.sleep('nap', minutes(1));
    for (let n = 0; n < 10_000; n++) all = flow.all([all]);
    await all;
    return 'done';
  });
  await using test = await testWorkflow(Job);
  await test.start(Job, START);

  expect(await test.result(Job, '1')).toBe('done');
});

it('flow.now(), flow.random() and flow.uuid() return the same values on replay, and the random values differ between calls', async () => {
  const seen: unknown[][] = [];
  const Job = workflow(async (flow) => {
    const values: unknown[] = [flow.now(), flow.random(), flow.random(), flow.uuid()];
    await flow.sleep('nap', minutes(1));
    values.push(flow.now(), flow.uuid());
    seen.push(values);
    await flow.sleep('nap', minutes(1));
    return values;
  });
  await using test = await testWorkflow(Job);
  const began = test.clock.now();
  await test.start(Job, START);
  const first = (await test.result(Job, '1')) as unknown[];

  for (const values of seen) expect(values).toEqual(first);
  expect(seen.length).toBeGreaterThan(1);
  expect(first[0]).toBe(began);
  expect(first[4]).toBe(began + minutes(1));
  expect(new Set(first).size).toBe(6);
  expect(first[3]).toMatch(/^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$/);
});

it('two workflows get different random numbers and ids', async () => {
  const Job = workflow(async (flow) => [flow.random(), flow.uuid()]);
  await using test = await testWorkflow(Job);
  const values: unknown[] = [];
  for (const id of ['1', '2']) {
    await test.start(Job, { ...START, id });
    values.push(...((await test.result(Job, id)) as unknown[]));
  }

  expect(new Set(values).size).toBe(4);
});

it('two parent workflows with different names and the same id get different default child ids', async () => {
  const Child = workflow(async (_flow, n) => n, 'child');
  const parents = ['order', 'invoice'].map((name, n) => workflow((flow) => flow.child(Child, n), name));
  await using test = await testWorkflow([Child, ...parents]);
  for (const parent of parents) await test.start(parent, START);

  expect(await Promise.all(parents.map((parent) => test.result(parent, '1')))).toEqual([0, 1]);
});

it("a child's result or failure reaches its parent", async () => {
  const Child = workflow(async (flow, n) => {
    await flow.sleep('work', hours(n));
    if (n === 3) throw flow.failure('three is too many');
    return n * 10;
  }, 'child');
  const Parent = workflow(async (flow) => {
    const results = await flow.all([flow.child(Child, 1), flow.child(Child, 2)]);
    const failed = await flow.child('child', 3).catch((error: unknown) => (error as { cause: Error }).cause.message);
    return [...results, failed];
  }, 'parent');
  await using test = await testWorkflow([Parent, Child]);
  await test.start(Parent, START);

  expect(await test.result(Parent, '1')).toEqual([10, 20, 'three is too many']);
  expect((await test.workflows.list({ name: 'child' })).map(({ id, parent }) => [id, parent?.id])).toEqual([
    ['parent/1/1/0', '1'],
    ['parent/1/1/1', '1'],
    ['parent/1/1/2', '1'],
  ]);
});

it('continueAsNew starts a run with the new input, an empty journal and the unconsumed signals', async () => {
  const Job = defineWorkflow({
    name: 'subscription',
    version: 1,
    input: z.object({ month: z.number(), paid: z.array(z.number()) }),
    async run(flow, { month, paid }): Promise<unknown> {
      await flow.sleep('month', days(30));
      const amount = await flow.step('bill', () => month);
      const stop = await flow.signal('stop', { timeoutMs: 0 });
      if (stop !== undefined) return [...paid, amount];
      return flow.continueAsNew({ month: month + 1, paid: [...paid, amount] });
    },
  });
  await using test = await testWorkflow(Job);
  await test.start(Job, { id: '1', input: { month: 1, paid: [] } });
  await test.advanceBy(days(70));
  await test.signal(Job, '1', 'stop', true);
  expect((await test.describe(Job, '1'))?.run).toBe(3);

  expect(await test.result(Job, '1')).toEqual([1, 2, 3]);
  expect(
    (await test.history(Job, '1')).journal.filter((entry) => entry.kind === 'command' && entry.at >= 0),
  ).toHaveLength(3);
});

it('a sleep until a past time ends immediately', async () => {
  const Job = workflow(async (flow) => (await flow.sleep('past', new Date(0)), 'done'));
  await using test = await testWorkflow(Job);
  await test.start(Job, START);
  await test.settled();

  expect((await test.describe(Job, '1'))?.status).toBe('completed');
});

it("a workflow's outgoing messages are each published once", async () => {
  const Job = workflow(async (flow) => {
    await flow.publish('out', { n: 1 }, { key: 'k' });
    await flow.publish('out', { n: 2 });
  });
  await using test = await testWorkflow(Job);
  await test.start(Job, START);
  await test.result(Job, '1');
  await test.advanceBy(seconds(30));

  expect(await test.published('out')).toEqual([{ n: 1 }, { n: 2 }]);
});

it('an outgoing message keeps its id when another process publishes it after a crash', async () => {
  const Job = workflow((flow) => flow.publish('out', { n: 1 }));
  const scenario = () => ({
    definitions: [Job],
    events: [{ afterMs: 1_000, workflow: Job, id: '1', start: 0 }],
    lastsMs: minutes(5),
  });
  for await (const { run } of workflowCrashes(scenario, { faults: ['process-gone'] })) {
    expect(await run.messageIds('out')).toHaveLength(1);
  }
});

it('flow.publish rejects an invalid payload inside the workflow', async () => {
  const Job = workflow((flow) =>
    flow.publish(topic('numbers', { payload: z.number() }), 'text' as never).then(
      () => 'sent',
      (error: unknown) => (error as { code: string }).code,
    ),
  );
  await using test = await testWorkflow(Job);
  await test.start(Job, START);

  expect(await test.result(Job, '1')).toBe('PUBLISH_REFUSED');
});

describe("workflow payloads above the broker's message size limit", () => {
  const LARGE = 'x'.repeat(6 * 1024 * 1024);
  const code = (error: unknown): string => (error as { code: string }).code;
  const causeOf = (error: unknown): string => (error as { cause: Error }).cause.message;

  it('fail a publish or remote step inside the workflow, and later messages are still sent', async () => {
    const Job = workflow(async (flow) => {
      const sent = await flow.publish('papers', LARGE).catch(code);
      const done = await flow.step('read', { topic: 'books', input: LARGE }).catch(causeOf);
      await flow.publish('papers', 'small');
      return [sent, done];
    });
    await using test = await testWorkflow(Job);
    await test.start(Job, START);

    expect(await test.result(Job, '1')).toEqual([
      'PUBLISH_REFUSED',
      expect.stringMatching(
        /a message of 629\d{4} bytes, including metadata, is larger than the 5242880 bytes that the broker allows/,
      ),
    ]);
    expect(await test.published('papers')).toEqual(['small']);
  });

  it('make flow.child() reject if they are an input above 16 MiB, and block the child if they are its result', async () => {
    const huge = LARGE.repeat(3);
    let rejection: unknown;
    const Child = defineWorkflow({ name: 'child', version: 1, input: z.string(), run: async () => huge });
    const Parent = defineWorkflow({
      name: 'parent',
      version: 1,
      input: z.null(),
      async run(flow) {
        rejection = await flow.child(Child, huge, { id: 'c-1' }).catch(causeOf);
        await flow.child(Child, 'small', { id: 'c-2' }).catch(causeOf);
      },
    });
    await using test = await testWorkflow([Parent, Child]);
    await test.start(Parent, { id: '1', input: null });

    await expect(test.result(Parent, '1')).rejects.toThrow(/"c-2" is blocked: .*the limit is 16777216/);
    expect(rejection).toContain('the limit is 16777216');
  });

  it("are truncated if they are a child's error, so the parent still receives the failure", async () => {
    const Child = defineWorkflow({
      name: 'child',
      version: 1,
      input: z.null(),
      run: (flow) => Promise.reject(flow.failure(`no paper ${LARGE}`)),
    });
    const Parent = workflow((flow) => flow.child(Child, null, { id: 'c-1' }).catch(causeOf), 'parent');
    await using test = await testWorkflow([Parent, Child]);
    await test.start(Parent, START);

    const told = await test.result(Parent, '1');
    expect(told).toMatch(/^no paper xxx/);
    expect(String(told).length).toBeLessThan(5_000);
  });
});

it('a condition with the name of a buffered signal is not reported as the loser of a race', async () => {
  const { logger, problems } = problemLog();
  const Job = workflow(async (flow) => {
    await flow.condition('approved', () => false, { timeoutMs: seconds(5) });
    return flow.signal('approved');
  });
  await using test = await testWorkflow(Job, { logger });
  await test.start(Job, START);
  await test.signal(Job, '1', 'approved', 'yes');

  expect(await test.result(Job, '1')).toBe('yes');
  expect(problems()).toBe('');
});
