// A step's result is what its type says, or the worker says why it is not. See docs/guides/workflows/workflow-versioning.md.
import { isDeepStrictEqual } from 'node:util';
import { hours, minutes, seconds } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../support/story.js';

type Run = (flow: ExtendedFlow) => Promise<unknown>;

const job = (run: Run) => running(defineWorkflow({ name: 'job', version: 1, input: z.null(), run }));
const stateOf = (fleet: TestFleet) => fleet.workflows.describe('job', 'a');
const reportedFields = async (fleet: TestFleet) => {
  const { status, error } = (await stateOf(fleet)) ?? {};
  return status === 'blocked' ? [/the code read "(\w+)"/.exec(error?.message ?? '')?.[1]] : [];
};

async function startJob(release: Parameters<typeof startFleet>[0]) {
  const fleet = await startFleet(release);
  await fleet.workflows.start('job', { id: 'a', input: null });
  await fleet.advanceBy(seconds(1));
  return fleet;
}

class Answer {
  parts = ['hello'];
  get text() {
    return this.parts.join('');
  }
}
const ask = (flow: ExtendedFlow, name = 'ask') => flow.step(name, () => new Answer());

describe('a field that a step result has lost', () => {
  it.each<[string, Run]>([
    ['by destructuring', (flow) => ask(flow).then(({ text }) => text)],
    ['in a later step', (flow) => ask(flow).then((answer) => flow.step('send', () => answer.text))],
    ['from a scope', async (flow) => (await flow.scope('chat', () => ask(flow))).text],
    ['in a Map', async (flow) => (await flow.step('ask', () => new Map([[1, new Answer()]]))).get(1)?.text],
    [
      'after a second step has passed it on',
      (flow) => ask(flow).then(async (answer) => (await flow.step('check', () => answer)).text),
    ],
    [
      'in a compensation',
      async (flow) => {
        await flow.step('ask', () => new Answer(), { compensate: (answer) => answer.text });
        throw new Error('out of stock');
      },
    ],
    [
      'from a property that is not enumerable',
      async (flow) =>
        (await flow.step('ask', () => Object.defineProperty({ text: 'hello' }, 'text', { enumerable: false }))).text,
    ],
  ])('blocks the run when it is read %s', async (_, run) => {
    expect(await reportedFields(await startJob(job(run)))).toEqual(['text']);
  });

  it.each(['restart', 'retry'])('blocks the run when it is first read after a %s', async (event) => {
    let isDown = event === 'retry';
    const fleet = await startJob(
      job(async (flow) => {
        const answer = await ask(flow);
        const open = () => (isDown ? Promise.reject(new Error('the chat is down')) : undefined);
        await flow.step('open chat', open, { redelivery: { maxDeliveries: 1 } });
        await flow.sleep('nap', hours(1));
        return answer.text;
      }),
    );
    isDown = false;
    await (event === 'retry' ? fleet.workflows.retry('job', 'a') : fleet.restart());
    await fleet.advanceBy(minutes(61));

    expect([(await stateOf(fleet))?.status, await reportedFields(fleet)]).toEqual(['blocked', ['text']]);
  });

  it.each<[string, (answer: Answer, again: Answer) => unknown]>([
    ['compares two results', (answer, again) => isDeepStrictEqual(answer, again)],
    ['compares it with a literal', (answer) => isDeepStrictEqual(answer, { parts: ['hello'] })],
    ['checks for a plain object', (answer) => answer instanceof Object],
    ['clones it', (answer) => JSON.stringify(structuredClone(answer)) === JSON.stringify(answer)],
    ['restores its class', (answer) => Reflect.setPrototypeOf(answer, Answer.prototype) && answer.text === 'hello'],
    ['fills the field in', (answer) => Object.keys(Object.assign(answer, { text: 'hello' })).includes('text')],
  ])('does not disturb code that %s', async (_, check) => {
    const fleet = await startJob(job(async (flow) => check(await ask(flow), await ask(flow, 'ask again'))));

    expect([(await stateOf(fleet))?.result, await reportedFields(fleet)]).toEqual([true, []]);
  });
});

describe('a step that calls flow', () => {
  it.each<[string, (flow: ExtendedFlow) => unknown]>([
    ['step', (flow) => flow.step('refund', () => 1)],
    ['sleep', (flow) => flow.sleep('nap', seconds(1))],
    ['publish', (flow) => flow.publish('answers', 1)],
    ['uuid', (flow) => flow.uuid()],
    ['patched', (flow) => flow.patched('new tool')],
  ])('.%s() stays blocked through a restart, and runs again once it is corrected', async (_, tool) => {
    const agent = async (flow: ExtendedFlow) => {
      await Promise.resolve()
        .then(() => tool(flow))
        .catch(() => undefined);
      return 'wrong';
    };
    const fleet = await startJob(job((flow) => flow.step('agent', () => agent(flow))));
    await fleet.restart();
    await fleet.advanceBy(minutes(10));
    expect((await stateOf(fleet))?.status).toBe('blocked');
    await fleet.deploy(job((flow) => flow.step('agent', () => 'right')));
    await fleet.advanceBy(minutes(15));

    expect((await stateOf(fleet))?.result).toBe('right');
  });

  it('does not keep the step beside it from being refunded after a cancellation', async () => {
    const charged = new Set<string>();
    const refunded = [] as unknown[];
    const order = (isFixed: boolean) =>
      job((flow) =>
        Promise.all([
          flow.step('agent', () => (isFixed ? 'id' : flow.uuid()), { compensate: 'unnecessary' }),
          flow.step('charge', ({ idempotencyKey }) => (charged.add(idempotencyKey), idempotencyKey), {
            compensate: (key) => void refunded.push(key),
          }),
        ]),
      );
    const fleet = await startJob(order(false));
    await fleet.workflows.cancel('job', 'a');
    await fleet.advanceBy(minutes(10));
    await fleet.deploy(order(true));
    await fleet.advanceBy(minutes(15));

    expect([(await stateOf(fleet))?.status, charged.size, refunded]).toEqual(['cancelled', 1, [...charged]]);
  });
});

it('a getter that the result of a child workflow has lost blocks the run when the parent reads it', async () => {
  const child = defineWorkflow({ name: 'ask', version: 1, input: z.null(), run: async () => new Answer() });
  const run: Run = async (flow) => (await flow.child(child, null)).text;
  const fleet = await startJob(running(child, defineWorkflow({ name: 'job', version: 1, input: z.null(), run })));

  expect(await reportedFields(fleet)).toEqual(['text']);
});
