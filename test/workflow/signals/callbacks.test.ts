// `flow.callback` beside the other features of a workflow.
import { hours, minutes, seconds, topic } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { defineWorkflow, resolveOn, signalOn, workflowTimeline, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { buildWorkflowSpans } from '../../../src/tools/operations/workflows/spans.js';

const events = topic('events', { payload: z.object({ key: z.string(), n: z.number() }) });
const triggers = [resolveOn(events, { callback: 'reply', key: ({ payload }) => payload.key })];
type Ask = (token: string) => Promise<unknown>;

async function started(run: (flow: ExtendedFlow, ask: Ask) => Promise<unknown>) {
  const tokens: string[] = [];
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    triggers,
    run: (flow) => run(flow as ExtendedFlow, (token) => flow.step('ask', () => void tokens.push(token))),
  });
  const warnings: string[] = [];
  const ignore = () => undefined;
  const logger = { debug: ignore, info: ignore, warn: (text: string) => void warnings.push(text), error: ignore };
  const test = await testWorkflow(job, { logger });
  onTestFinished(() => test.close());
  await test.start(job, { id: 'a', input: null });
  const publish = async (n: number, key = 'k') => {
    await Promise.all([test.runtime.publisher(events).publish({ key, n }), test.advanceBy(100)]);
  };
  return { test, tokens, warnings, publish, result: (id = 'a') => test.result('job', id) };
}

async function askOnce(flow: ExtendedFlow, ask: Ask) {
  const { token, result } = await flow.callback('reply', { timeoutMs: hours(1) });
  await ask(token);
  const value = await result;
  if (value === undefined) throw flow.failure('no reply');
  return value;
}

describe('a token', () => {
  it('differs between two runs with the same ids, idempotency keys and random values', async () => {
    const run = async (flow: ExtendedFlow, ask: Ask) => {
      await ask(`${await flow.step('key', ({ idempotencyKey }) => idempotencyKey)} ${flow.uuid()} ${flow.random()}`);
      return askOnce(flow, ask);
    };
    const one = await started(run);
    const other = await started(run);
    expect(one.tokens[0]).toBe(other.tokens[0]);
    expect(await one.test.resolve(other.tokens[1]!, 1)).toBe('gone');
    expect(await one.test.resolve(one.tokens[1]!, 1)).toBe('accepted');
  });

  it('a malformed token is gone, and leaves the callback open', async () => {
    const { test, tokens } = await started(askOnce);
    for (const token of ['', 'x', 'MQ'.padEnd(26, 'a'), tokens[0]!.slice(0, -1), `${tokens[0]}a`]) {
      expect(await test.resolve(token, 1)).toBe('gone');
    }
    await expect(test.resolve(undefined as never)).rejects.toMatchObject({ code: 'CONFIGURATION_INVALID' });
    expect(await test.resolve(tokens[0]!, new Date(5))).toBe('accepted');
    expect(await test.result('job', 'a')).toEqual(new Date(5));
  });

  it('stays valid while the code reacts to the winner of a race', async () => {
    const { test, tokens, result } = await started(async (flow, ask) => {
      const { token, result: reply } = await flow.callback('reply');
      await ask(token);
      await flow.race({ reply, reminder: flow.sleep('remind', minutes(1)) });
      await flow.sleep('reminding', hours(1));
      return reply;
    });
    await test.advanceBy(minutes(2));
    expect([await test.resolve(tokens[0]!, 1), await result()]).toEqual(['accepted', 1]);
  });

  it('is gone once its scope has timed out, although the workflow continues', async () => {
    const { test, tokens } = await started(async (flow, ask) => {
      await flow.scope('ask', () => askOnce(flow, ask), { timeoutMs: minutes(1) }).catch(() => undefined);
      await flow.signal('never');
    });
    await test.advanceBy(minutes(2));
    expect(await test.resolve(tokens[0]!, 1)).toBe('gone');
  });

  it('answers only its own callback, and is repeated after continueAsNew', async () => {
    const { test, tokens } = await started(async (flow, ask) => {
      await ask((await flow.callback('reply')).token);
      await askOnce(flow, ask);
      return flow.continueAsNew(null);
    });
    expect(await test.resolve(tokens[1]!, 1)).toBe('accepted');
    await test.advanceBy(minutes(30));
    expect(await test.resolve(tokens[3]!, 1)).toBe('accepted');
    expect([await test.resolve(tokens[0]!, 1), await test.resolve(tokens[1]!, 1)]).toEqual(['gone', 'repeated']);
  });

  it('is valid again when a run that timed out is retried, and is replaced by "from"', async () => {
    const { test, tokens, result } = await started(askOnce);
    await expect(result()).rejects.toThrow('no reply');
    expect(await test.resolve(tokens[0]!, 1)).toBe('gone');
    await test.retry('job', 'a');
    await test.settled();
    expect(await test.resolve(tokens[0]!, 2)).toBe('accepted');
    expect(await result()).toBe(2);
    await test.fork('job', 'a', { id: 'b', from: 'reply' });
    await test.settled();
    expect([await test.resolve(tokens[1]!, 3), await result('b'), tokens.length]).toEqual(['accepted', 3, 2]);
  });

  it('keeps its answer through a retry', async () => {
    const { test, tokens, result } = await started(async (flow, ask) => {
      const value = await askOnce(flow, ask);
      if (flow.run === 1) throw flow.failure('once');
      return value;
    });
    await test.resolve(tokens[0]!, 1);
    await test.retry('job', 'a');
    expect([await test.resolve(tokens[0]!, 2), await result(), tokens.length]).toEqual(['repeated', 1, 1]);
  });

  it('a fork that copies a token logs a warning', async () => {
    const { test, warnings } = await started(askOnce);
    await test.workflows.terminate('job', 'a');
    await test.fork('job', 'a', { id: 'b' });
    await test.settled();
    expect(warnings).toEqual([expect.stringContaining('fork has copied the token')]);
  });

  it('is the same in a query, and appears in no timeline', async () => {
    const { test } = await started(async (flow) => {
      const { token, result } = await flow.callback('reply');
      flow.query('token', () => token);
      return result;
    });
    const token = (await test.query('job', 'a', 'token')) as string;
    expect(workflowTimeline(await test.history('job', 'a'))).toContain('waits for callback "reply"');
    expect(await test.resolve(token, 1)).toBe('accepted');
    const history = await test.history('job', 'a');
    expect(workflowTimeline(history)).toMatch(/callback "reply" +answered after/);
    expect(buildWorkflowSpans(history)).toMatchObject([{ kind: 'callback', name: 'reply', value: 1 }]);
  });
});

describe('an event with a key', () => {
  const Even = z.object({ n: z.number().multipleOf(2) });
  const next = async (flow: ExtendedFlow) =>
    (await (await flow.callback('reply', { key: 'k', payload: Even, timeoutMs: minutes(1) })).result)?.n;

  it('answers one callback of a loop, also if it arrives between two waits', async () => {
    const { test, publish, result } = await started(async (flow) => {
      const first = await next(flow);
      await flow.sleep('pause', minutes(5));
      return [first, await next(flow), await next(flow), await next(flow)];
    });
    await test.advanceBy(minutes(2));
    for (const n of [2, 4]) await publish(n);
    expect(await result()).toEqual([undefined, 2, 4, undefined]);
  });

  it('answers every workflow that waits, and none that begins later', async () => {
    const { test, publish, result } = await started(next);
    await test.start('job', { id: 'b', input: null });
    await publish(2);
    await test.start('job', { id: 'c', input: null });
    expect([await result(), await result('b'), await result('c')]).toEqual([2, 2, undefined]);
  });

  it('an event that does not match the schema leaves the callback open', async () => {
    const { publish, result, warnings } = await started(next);
    for (const n of [1, 2]) await publish(n);
    expect(await result()).toBe(2);
    expect(warnings).toContainEqual(expect.stringContaining('ignores an event with its key'));
  });

  it('makes a later answer by token a repeat', async () => {
    const { test, tokens, publish } = await started(async (flow, ask) => {
      const { token, result } = await flow.callback('reply', { key: 'k' });
      await ask(token);
      return result;
    });
    await publish(2);
    expect(await test.resolve(tokens[0]!, 1)).toBe('repeated');
  });

  it('an event that came after the timeout answers the retry', async () => {
    const { test, publish, result } = await started(async (flow) => {
      const n = await next(flow);
      if (n === undefined) throw flow.failure('late');
      return n;
    });
    await expect(result()).rejects.toThrow('late');
    await publish(2);
    await test.retry('job', 'a');
    expect(await result()).toBe(2);
  });

  it.each(['k', 'unused'])('is dead-lettered once 100 others with the key "%s" are held', async (key) => {
    const { test, publish } = await started(next);
    await test.advanceBy(minutes(2));
    for (let n = 0; n < 101; n++) await publish(n, key);
    await test.advanceBy(seconds(1));
    expect(await test.deadLetters('job')).toEqual([expect.stringContaining('100 events with this key')]);
  });
});

it.each([
  [{ key: '' }, '"key"'],
  [{ key: 'k' }, 'add resolveOn()'],
  [{ timeout: 1 }, 'timeout'],
])('the options %j block the workflow', async (options, text) => {
  const { result } = await started((flow) => flow.callback('other', options as never));
  await expect(result()).rejects.toThrow(text);
});

it('a callback trigger may not share its subscription', async () => {
  const shared = [
    resolveOn(events, { callback: 'reply', key: () => 'k', subscription: 's' }),
    signalOn(events, { signal: 'paid', id: () => 'a', subscription: 's' }),
  ];
  const start = async () =>
    testWorkflow(defineWorkflow({ name: 'job', version: 1, input: z.null(), triggers: shared, run: async () => 1 }));
  await expect(start()).rejects.toThrow('its own "subscription"');
});

it.each<[string, z.ZodType, unknown, boolean, number]>([
  ['scales a number', z.number().transform((euros) => euros * 100), 5, true, 500],
  ['changes the type', z.string().transform(Number), '5', true, 5],
  ["is followed by the callback's own", z.string().transform(Number), '5', false, 6],
])('a topic schema that %s runs once for a callback', async (_title, amount, sent, isShared, expected) => {
  const schema = z.object({ amount });
  const payload = isShared ? schema : z.object({ amount: z.number().transform((n) => n + 1) });
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    triggers: [resolveOn(topic('payments', { payload: schema }), { callback: 'paid', key: () => 'k' })],
    async run(flow) {
      const paid = await (await flow.callback('paid', { key: 'k', payload, timeoutMs: hours(1) })).result;
      await flow.sleep('nap', hours(1));
      return paid;
    },
  });
  const test = await testWorkflow(job);
  onTestFinished(() => test.close());
  await test.start(job, { id: 'a', input: null });
  await Promise.all([test.runtime.publisher(topic('payments')).publish({ amount: sent }), test.advanceBy(100)]);

  expect(await test.result(job, 'a')).toEqual({ amount: expected });
});
