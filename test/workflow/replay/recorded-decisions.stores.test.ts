// A replay under other schemas, validators or patches gives the code what it had the first time.
import { poison, seconds } from 'pulsework';
import { replayHistory } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { main, started } from '../../support/workflow/deploys.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

/** Returns what `read` gave before and after a replay. */
async function twice(flow: ExtendedFlow, read: () => unknown): Promise<unknown[]> {
  const before = await flow.step('before', read);
  await flow.sleep('wait', seconds(1));
  return [before, await flow.step('after', read)];
}

function counter() {
  let count = 0;
  return () => ++count;
}

const isPair = (pair: unknown): void => {
  expect(pair).toEqual([expect.anything(), (pair as unknown[])[0]]);
};

inVirtualTime('the defaults of an input, a signal and an update are filled in once', async (fleet) => {
  const schema = z.object({ id: z.number().default(counter()) });
  const options = { input: schema, signals: { go: schema, note: schema }, updates: { add: { input: schema } } };
  const code = main(async (flow, input) => {
    const seen: unknown[] = [input];
    flow.onSignal('note', (payload) => void seen.push(payload));
    flow.onUpdate('add', (payload) => void seen.push(payload));
    seen.push(await flow.signal('go'));
    return twice(flow, () => seen);
  }, options);
  const workflow = await started(fleet, [code], {});
  await workflow.signal('note', {});
  await workflow.update({});
  await workflow.signal('go', {});

  const [before, after] = (await workflow.outcome()) as unknown[];
  expect(before).toEqual(Array.from({ length: 4 }, () => ({ id: expect.any(Number) })));
  expect(after).toEqual(before);
  await replayHistory(code, await workflow.handle.history());
});

inVirtualTime('a date that must be in the future does not block the workflow when it arrives', async (fleet) => {
  const input = z.date().refine((date) => date.getTime() > fleet.clock.now());
  const code = main((flow, at: Date) => flow.sleep('wait', at).then(() => 'sent'), { input });
  const workflow = await started(fleet, [code], new Date(fleet.clock.now() + seconds(1)));

  expect(await workflow.outcome()).toBe('sent');
});

inVirtualTime('a class instance from a schema keeps its methods and its fields', async (fleet) => {
  class Order {
    readonly #cents: number;
    constructor(
      readonly id: number,
      cents: number,
    ) {
      this.#cents = cents;
    }
    describe(): string {
      return `${this.id}: ${this.#cents}`;
    }
  }
  const next = counter();
  const input = z.object({
    order: z.number().transform((cents) => new Order(next(), cents)),
    link: z.string().transform((text) => new URL(text)),
    note: z.number().default(next),
  });
  const code = main(
    (flow, { order, link, note }: z.output<typeof input>) => twice(flow, () => [order.describe(), link.host, note]),
    { input },
  );
  const outcome = await (await started(fleet, [code], { order: 5, link: 'https://example.com/a' })).outcome();

  expect(outcome).toContainEqual([expect.stringMatching(/^\d+: 5$/), 'example.com', expect.any(Number)]);
  isPair(outcome);
});

inVirtualTime('an instance that a schema cannot create again blocks the workflow', async (fleet) => {
  const next = counter();
  const input = z.null().transform(() => new URL(`https://example.com/${next()}`));
  const workflow = await started(fleet, [main((flow) => twice(flow, () => 1), { input })]);

  expect(await workflow.outcome()).toMatch(/^blocked: .*was a class instance/);
});

inVirtualTime('a parent receives the parsed result of a child, directly and through a handle', async (fleet) => {
  const result = z.object({ cents: z.string().transform(Number), fee: z.number().default(5) });
  const quote = defineWorkflow({
    name: 'quote',
    version: 1,
    input: z.null(),
    result,
    run: async () => ({ cents: '9' }),
  });
  const code = main(async (flow) => [
    await flow.child(quote, null, { id: 'q' }),
    await flow.handle(quote, 'q').result(),
  ]);

  expect(await (await started(fleet, [code, quote as never])).outcome()).toEqual([
    { cents: 9, fee: 5 },
    { cents: 9, fee: 5 },
  ]);
});

const account = (validate: (cents: number, flow: ExtendedFlow) => unknown) =>
  main(async (flow) => {
    let balance = 0;
    flow.onUpdate('add', (cents) => (balance += cents as number), {
      validate: (cents) => validate(cents as number, flow),
    });
    await flow.signal('close');
    return balance;
  });

for (const [kind, below] of [
  ['a validator', (ceiling: number) => (cents: number) => cents <= ceiling],
  [
    'a validator that runs a step',
    (ceiling: number) => async (cents: number, flow: ExtendedFlow) =>
      (await flow.step('check', () => cents)) <= ceiling,
  ],
] as const) {
  for (const ceiling of [10, 1_000]) {
    inVirtualTime(`the answers of ${kind} stay true under a new ceiling of ${ceiling}`, async (fleet) => {
      const workflow = await started(fleet, [account(below(100))]);
      expect([await workflow.update(50), await workflow.update(500)]).toEqual([50, 'WORKFLOW_VALUE_INVALID']);
      await workflow.deploy(account(below(ceiling)));
      await workflow.signal('close');

      expect(await workflow.outcome()).toBe(50);
    });
  }
}

inVirtualTime('a rejected update leaves nothing in the history, and a repeat gets the same answer', async (fleet) => {
  const workflow = await started(fleet, [account(() => false)]);
  const { journal } = await workflow.handle.history();
  for (const id of ['a', 'b']) expect(await workflow.update(1, id)).toBe('WORKFLOW_VALUE_INVALID');
  await workflow.deploy(account(() => true));

  expect(await workflow.update(1, 'a')).toBe('WORKFLOW_VALUE_INVALID');
  expect((await workflow.handle.history()).journal).toEqual(journal);
  expect(await workflow.update(1, 'c')).toBe(1);
});

inVirtualTime('a handler that now fails a confirmed update blocks the workflow', async (fleet) => {
  const code = (handle: () => unknown) => main((flow) => (flow.onUpdate('add', handle), flow.signal('close')));
  const broken = code(() => Promise.reject(new Error('no')));
  const workflow = await started(fleet, [code(() => 1)]);
  await workflow.update(null);
  await expect(replayHistory(broken, await workflow.handle.history())).rejects.toThrow('succeeded');
  await workflow.deploy(broken);
  await workflow.signal('close');

  expect(await workflow.outcome()).toMatch(/^blocked: the history says that update "add" succeeded/);
});

inVirtualTime('removing a patch changes neither the next patch nor random values', async (fleet) => {
  const code = (asks: boolean) =>
    main(
      (flow) => {
        const seen = [!asks || flow.patched('fee'), flow.patched('price'), flow.uuid(), flow.random()];
        return twice(flow, () => seen);
      },
      { patches: asks ? { current: ['fee', 'price'] } : { current: ['price'], retired: ['fee'] } },
    );
  const workflow = await started(fleet, [code(true)]);
  await workflow.deploy(code(false));

  isPair(await workflow.outcome());
});

inVirtualTime('a parent cancels its child after a patch is removed', async (fleet) => {
  const ends: string[] = [];
  const child = define('child', (flow) => flow.signal('never').finally(() => ends.push(flow.id)));
  const code = (asks: boolean) =>
    main(async (flow) => (!asks || flow.patched('review')) && flow.child(child, null), {
      patches: { [asks ? 'current' : 'retired']: ['review'] },
    });
  const workflow = await started(fleet, [code(true), child]);
  await workflow.deploy(code(false), child);
  await workflow.handle.cancel();
  await fleet.advanceBy(100);

  expect(ends).toEqual(['main/A/1/0']);
});

inVirtualTime('a patch does not apply in a handler that has already run', async (fleet) => {
  const code = (asks: boolean) =>
    main(
      async (flow) => {
        const fees: number[] = [];
        flow.onSignal('pay', (name) => void fees.push(asks && flow.patched(String(name)) ? 2 : 1));
        return flow.signal('close').then(() => fees);
      },
      { patches: { current: ['first', 'second'] } },
    );
  const workflow = await started(fleet, [code(false)]);
  await workflow.signal('pay', 'first');
  await workflow.deploy(code(true));
  await workflow.signal('pay', 'second');
  await workflow.signal('close');

  expect(await workflow.outcome()).toEqual([1, 2]);
});

inVirtualTime('a patch unblocks a workflow whose other branch went on, and a retry keeps its work', async (fleet) => {
  const located = counter();
  const code = (hasFix: boolean) =>
    main(
      async (flow) => {
        const other = flow.step('reserve', () => fleet.pause(500));
        await flow.step('load', () => 1);
        if (!hasFix || !flow.patched('fix')) throw new TypeError('a bug');
        const city = await flow.step('locate', located);
        await other;
        return flow.step('ship', () => (flow.run === 1 ? poison('down') : city));
      },
      { patches: { current: ['fix'] } },
    );
  const workflow = await started(fleet, [code(false)]);
  expect(await workflow.outcome()).toMatch(/^blocked/);
  await workflow.deploy(code(true));
  expect(await workflow.outcome()).toMatch(/^failed: .*down/);
  await workflow.retry();

  expect(await workflow.outcome()).toBe(1);
});

const score = define('score', async () => 42);
for (const [change, before, after] of [
  [
    'startChild to child',
    (flow: ExtendedFlow) => flow.startChild(score, null),
    (flow: ExtendedFlow) => flow.child(score, null),
  ],
  [
    'condition to signal',
    (flow: ExtendedFlow) => flow.condition('ok', () => true),
    (flow: ExtendedFlow) => flow.signal('ok'),
  ],
] as const) {
  inVirtualTime(`changing ${change} blocks the workflow`, async (fleet) => {
    const code = (call: (flow: ExtendedFlow) => Promise<unknown>) =>
      main((flow) => call(flow).then(() => flow.sleep('wait', seconds(1))));
    const workflow = await started(fleet, [code(before), score]);
    const replayed = replayHistory(code(after), await workflow.handle.history());
    await expect(replayed).rejects.toMatchObject({ code: 'WORKFLOW_DIVERGED' });
    await workflow.deploy(code(after), score);

    expect(await workflow.outcome()).toMatch(/^blocked: the history has .* from flow\./);
  });
}
