// A message, request or child input that is rejected undoes nothing, and goes out once it is corrected.
import { defineHandler, minutes, poison, topic } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, stepResult, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { Shop, startOrder, workflow } from '../sagas/saga-kit.js';
import { chargedOrder, expectKitToFail, type Ending } from './blocked-order.js';

const Note = z.string().max(5);
const notes = topic('notes', { payload: Note });
const REMEDY = 'was rejected; correct the value, or catch the error';
const surveyOf = (input: z.ZodString) =>
  defineWorkflow({ name: 'survey', version: 1, input, run: async (_, note) => note });
const survey = surveyOf(Note);

type Send = (flow: ExtendedFlow, note: string) => Promise<unknown>;
const noting =
  (send: Send, note: string): Ending =>
  (flow) =>
    send(flow, note);
const publish: Send = (flow, note) => flow.publish(notes, note);

describe('a message that fails its schema', () => {
  it.each<[string, Send, number]>([
    ['is awaited', publish, 1],
    ['is not awaited', async (flow, note) => void publish(flow, note), 1],
    ['is one of several in flow.all', (flow, note) => flow.all([1, 2, 3].map(() => publish(flow, note))), 3],
    ['is in Promise.any', (flow, note) => Promise.any([publish(flow, note), flow.step('call', () => poison('no'))]), 1],
    ['is in a scope', (flow, note) => flow.scope('notify', () => publish(flow, note)), 1],
    [
      'has a finally block',
      async (flow, note) => {
        try {
          await publish(flow, note);
        } finally {
          await flow.sleep('rest', 1_000);
        }
      },
      1,
    ],
    [
      'is awaited after other work',
      async (flow, note) => {
        const sent = publish(flow, note);
        await flow.sleep('rest', 1_000);
        await sent;
      },
      1,
    ],
    [
      'follows a caught one',
      async (flow, note) => {
        await publish(flow, note).catch(() => flow.sleep('rest', 1_000));
        await publish(flow, note);
      },
      1,
    ],
  ])('blocks the run, and is sent once after the fix, if it %s', async (_, send, count) => {
    const order = await chargedOrder(noting(send, 'too long'));
    await order.expectBlocked(REMEDY);
    await expectKitToFail(noting(send, 'too long'), REMEDY);

    expect(await order.deploy(noting(send, 'short'))).toBe('completed');
    expect(order.fleet.published(notes).map(({ payload }) => payload)).toEqual(Array(count).fill('short'));
    expect(order.shop.effects).toEqual(['charge']);
  });

  it('lets the run go on once the code catches the error', async () => {
    const order = await chargedOrder(noting(publish, 'too long'));

    expect(await order.deploy((flow) => publish(flow, 'too long').catch(() => undefined))).toBe('completed');
    expect(order.shop.effects).toEqual(['charge']);
  });

  it('compensates if the code turns the error into a failure', async () => {
    const order = await chargedOrder((flow) =>
      publish(flow, 'too long').catch((cause: unknown) => Promise.reject(flow.failure('no note', { cause }))),
    );

    expect([await order.statusAfter(), order.shop.effects]).toEqual(['failed', ['charge', 'undo charge']]);
  });

  it('stays rejected if the code has reacted to the error before it threw it again', async () => {
    const alerting: Send = (flow, note) =>
      publish(flow, note).catch(async (error: unknown) => {
        await flow.step('alert', () => undefined);
        throw error;
      });
    const order = await chargedOrder(noting(alerting, 'too long'));

    expect(await order.deploy(noting(alerting, 'short'))).toBe('blocked');
    expect(await order.question()).toContain('catch the error after it, and send the value in a new call');
    expect(await order.deploy((flow) => alerting(flow, 'short').catch(() => publish(flow, 'short')))).toBe('completed');
    expect(order.fleet.published(notes)).toHaveLength(1);
  });

  it('does not undo the steps of its scope', async () => {
    const order = await chargedOrder((flow, shop) =>
      flow.scope('ship', () => shop.book(flow, 'ship').then(() => publish(flow, 'too long'))),
    );

    await order.expectBlocked('catch the error inside its scope');
    expect(order.shop.effects).toEqual(['charge', 'ship']);
  });

  it('can be caught outside its scope if the run has no compensations', async () => {
    const { statusAfter } = await startOrder(
      workflow('order', (flow) => flow.scope('notify', () => publish(flow, 'too long')).catch(() => undefined)),
    );

    expect(await statusAfter()).toBe('completed');
  });

  it('is not sent after its correction while another mistake blocks the run', async () => {
    class Quote {
      readonly cents = 500;

      get euros(): number {
        return this.cents / 100;
      }
    }
    const quoting =
      (note: string, field: keyof Quote): Ending =>
      async (flow) => {
        const quote = await flow.step('quote', () => new Quote());
        await publish(flow, 'first');
        try {
          await publish(flow, note);
        } finally {
          flow.setAttributes({ price: String(quote[field]) });
        }
      };
    const order = await chargedOrder(quoting('too long', 'euros'));
    await order.expectBlocked('the code read "euros"');

    expect(await order.deploy(quoting('short', 'euros'))).toBe('blocked');
    expect(order.fleet.published(notes)).toHaveLength(1);

    expect(await order.deploy(quoting('short', 'cents'))).toBe('completed');
    expect(order.fleet.published(notes).map(({ payload }) => payload)).toEqual(['first', 'short']);
  });

  it('is not sent again by a retry after its correction', async () => {
    let isDown = true;
    const thenMail: Send = (flow, note) =>
      publish(flow, note).then(() => flow.step('mail', () => (isDown ? poison('no') : undefined)));
    const orderWith = (note: string) => workflow('order', (flow) => thenMail(flow, note));
    const { fleet, handle, statusAfter } = await startOrder(orderWith('too long'));
    await fleet.deploy(running(orderWith('short')));
    expect(await statusAfter(minutes(15))).toBe('failed');

    isDown = false;
    await handle().retry();

    expect([await statusAfter(minutes(1)), fleet.published(notes).length]).toEqual(['completed', 1]);
  });
});

describe("a child's input that fails its schema", () => {
  const child: Send = (flow, note) => flow.child('survey', note, { id: 'S' });

  it.each<[string, Send]>([
    ['flow.child', child],
    ['flow.startChild', (flow, note) => flow.startChild('survey', note, { id: 'S' }).then(() => undefined)],
  ])('blocks the caller of %s, and starts the child after the fix', async (_, send) => {
    const order = await chargedOrder(noting(send, 'too long'), survey);
    await order.expectBlocked(REMEDY);
    await expectKitToFail(noting(send, 'too long'), REMEDY, survey);

    expect(await order.deploy(noting(send, 'still too long'))).toBe('blocked');
    expect(await order.deploy(noting(send, 'short'))).toBe('completed');
    expect((await order.fleet.workflows.describe('survey', 'S'))?.result).toBe('short');
  });

  it('starts the child once its schema accepts the input', async () => {
    const order = await chargedOrder(noting(child, 'too long'), survey);

    expect(await order.deploy(noting(child, 'too long'), surveyOf(z.string()))).toBe('completed');
  });

  it('adds nothing to the history of the blocked run, until an operator resumes it', async () => {
    const order = await chargedOrder(noting(child, 'too long'), survey);
    const entryCount = async () => (await order.handle().history()).journal.length;
    const before = await entryCount();
    await order.statusAfter();
    expect(await entryCount()).toBe(before);

    await order.handle().resume();

    expect(await order.statusAfter()).toBe('blocked');
    expect(await entryCount()).toBe(before + 3);
  });
});

it('a rejected request of a remote step blocks the run, and is sent after the fix', async () => {
  const shop = new Shop();
  const handlers = [
    defineHandler({
      source: notes,
      name: 'notes',
      subscription: 'notes',
      handle: (message) => stepResult(message, 'noted'),
    }),
  ];
  const orderWith = (note: string) =>
    workflow('order', async (flow) => {
      await shop.book(flow, 'charge');
      return flow.step('note', { topic: notes, input: note });
    });
  const { fleet, handle, statusAfter } = await startOrder(orderWith('too long'));
  expect(await statusAfter()).toBe('blocked');

  await fleet.deploy({ ...running(orderWith('short')), handlers });
  await statusAfter(minutes(15));

  expect([(await handle().describe())?.result, shop.effects]).toEqual(['noted', ['charge']]);
});

describe('a mistake inside Promise.any', () => {
  const bug = (flow: ExtendedFlow) => flow.sleep('rest', 1_000).then(() => JSON.parse('{') as unknown);

  it('blocks the run if the code has a bug', async () => {
    const order = await chargedOrder((flow) => Promise.any([bug(flow)]));

    await order.expectBlocked('the workflow code threw SyntaxError');
  });

  it('holds the run if a step meets a rejected value', async () => {
    const send = (): Promise<unknown> => kit.runtime.publisher(topic('totals')).publish({ total: Number.NaN });
    const order = workflow('order', (flow) =>
      flow.step('send', () => Promise.any([send()]).then(() => undefined), { redelivery: { maxDeliveries: 1 } }),
    );
    await using kit = await testRuntime({ workflows: { store: memoryWorkflowStore(), definitions: [order] } });
    const handle = await kit.workflows.start(order, { id: 'A', input: null });
    await kit.advanceBy(1_000);

    expect((await handle.describe())?.status).toBe('stuck');
  });

  it('is not assumed if every entry has failed', async () => {
    const order = await chargedOrder((flow) => Promise.any([flow.step('call', () => poison('no'))]));

    expect([await order.statusAfter(), order.shop.effects]).toEqual(['failed', ['charge', 'undo charge']]);
  });
});

describe("a child's result that is nested too deeply for its parent", () => {
  const deep = Array.from({ length: 600 }).reduce<unknown>((inner) => ({ inner }), null);
  const hotel = (result: unknown) => workflow('hotel', async () => result);

  it('blocks the child, whose parent receives the corrected result', async () => {
    const booking: Ending = (flow) => flow.child('hotel', null, { id: 'H' });
    const order = await chargedOrder(booking, hotel(deep));
    expect(await order.statusAfter()).toBe('running');
    expect((await order.fleet.workflows.describe('hotel', 'H'))?.error?.message).toContain('flatten the value');
    await expectKitToFail(booking, 'flatten the value', hotel(deep));

    expect(await order.deploy(booking, hotel('voucher'))).toBe('completed');
    expect(order.shop.effects).toEqual(['charge']);
  });

  it('lets a detached child complete', async () => {
    const order = await chargedOrder(
      (flow) => flow.startChild('hotel', null, { id: 'H' }).then(() => flow.sleep('trip', minutes(5))),
      hotel(deep),
    );

    expect(await order.statusAfter()).toBe('completed');
    expect((await order.fleet.workflows.describe('hotel', 'H'))?.status).toBe('completed');
  });

  it('blocks a workflow that asks for the result of a detached child', async () => {
    const order = await chargedOrder(async (flow) => (await flow.startChild('hotel', null)).result(), hotel(deep));

    await order.expectBlocked('flatten the value');
  });
});

it("flow.publish sends a message above the broker's limit if its topic has chunking", async () => {
  const scans = topic('scans', { payload: z.string(), producer: { chunking: true } });
  const bytes = 6 * 1024 * 1024;
  const order = workflow('order', (flow) => flow.publish(scans, 'x'.repeat(bytes)));
  await using kit = await testRuntime({ workflows: { store: memoryWorkflowStore(), definitions: [order] } });
  await kit.workflows.start(order, { id: 'A', input: null });
  await kit.advanceBy(1_000);

  expect(kit.published(scans).map(({ payload }) => String(payload).length)).toEqual([bytes]);
});
