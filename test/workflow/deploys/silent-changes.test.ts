// A deploy either gives a run the right value, or stops it with a remedy. The remedy lets the run continue.
import { hours, minutes, poison, seconds } from 'pulsework';
import { replayHistory, testWorkflow } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow, type WorkflowDefinition, type WorkflowOptions } from 'pulsework/workflow';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { fails, passes, startFleet, verdictOf } from '../../operations/rehearse/verdicts.js';
import { running } from '../../stories/support/story.js';

type Order = Record<string, unknown>;
type Run = (flow: ExtendedFlow, order: Order) => Promise<unknown>;

function order(run: Run, options: Partial<WorkflowOptions> = {}): WorkflowDefinition {
  return defineWorkflow({ name: 'order', version: 1, input: z.any(), ...options, run }) as WorkflowDefinition;
}

async function started(definition: WorkflowDefinition, input: unknown = {}) {
  const test = await testWorkflow(definition);
  onTestFinished(() => test.close());
  await test.start('order', { id: 'A', input });
  await test.advanceBy(seconds(5));
  return test;
}

async function resultAfterDeploy(before: WorkflowDefinition, after: WorkflowDefinition, input?: unknown) {
  const test = await started(before, input);
  await test.restart(after);
  await test.signal('order', 'A', 'approved');
  return test.result('order', 'A');
}

async function rehearsed(before: WorkflowDefinition, after: WorkflowDefinition, input: unknown = {}) {
  const fleet = await startFleet(running(before), 1);
  await fleet.workflows.start('order', { id: 'A', input });
  return verdictOf(fleet, running(after));
}

const approve: Run = (flow) => flow.signal('approved');
const Priced = z.object({ cents: z.number() });

describe('an added input field', () => {
  const before = order(approve, { input: Priced });

  it('has its default in code that destructures the input before the wait', async () => {
    const after = order(
      async (flow, { cents, quantity }) => {
        await flow.signal('approved');
        return Number(cents) * Number(quantity);
      },
      { input: Priced.extend({ quantity: z.number().default(2) }) },
    );
    expect(await resultAfterDeploy(before, after, { cents: 500 })).toBe(1_000);
  });

  describe('in a run that has done work', () => {
    const WithFee = Priced.extend({ fee: z.number().default(5) });
    const quoteAndCharge: Run = async (flow, { cents, fee }) => {
      const total = Number(cents) + Number(fee ?? 0);
      const quoted = await flow.step('quote', () => total);
      await flow.signal('approved');
      return { quoted, charged: total };
    };
    const quoting = order(quoteAndCharge, { input: Priced });

    it.each<[string, Run]>([
      ['reads', quoteAndCharge],
      ['copies', (flow, input) => quoteAndCharge(flow, { ...input })],
      ['clones', (flow, input) => quoteAndCharge(flow, structuredClone(input))],
    ])('blocks code that %s the field before that work, until the field is optional', async (_, run) => {
      const test = await started(order(run, { input: Priced }), { cents: 100 });
      await test.restart(order(run, { input: WithFee }));
      await test.signal('order', 'A', 'approved');
      await expect(test.result('order', 'A')).rejects.toThrow(/"fee" is new to this run.*make the field optional/);

      await test.restart(order(run, { input: Priced.extend({ fee: z.number().optional() }) }));
      expect(await test.result('order', 'A')).toEqual({ quoted: 100, charged: 100 });
    });

    it('blocks code that has only set an attribute from the field', async () => {
      const label: Run = (flow, { cents, fee }) => {
        flow.setAttributes({ total: String(Number(cents) + Number(fee ?? 0)) });
        return flow.signal('approved');
      };

      const result = resultAfterDeploy(order(label, { input: Priced }), order(label, { input: WithFee }), {
        cents: 100,
      });

      await expect(result).rejects.toThrow('"fee" is new to this run');
    });

    it('fails the rehearsal of code that would be blocked', async () => {
      const after = order(quoteAndCharge, { input: WithFee });
      expect(await rehearsed(quoting, after, { cents: 100 })).toMatchObject(fails(/"fee" is new to this run/));
    });

    it('names a remedy for a field that the caller had already sent', async () => {
      const test = await started(quoting, { cents: 100, fee: 5 });
      const input = Priced.extend({ fee: z.number().optional() });
      await test.restart(order(quoteAndCharge, { input }));
      await test.signal('order', 'A', 'approved');
      await expect(test.result('order', 'A')).rejects.toThrow(/"fee" is new to this run.*behind flow.patched/);

      const patched: Run = (flow, all) => quoteAndCharge(flow, flow.patched('fee') ? all : { cents: all['cents'] });
      await test.restart(order(patched, { input, patches: { current: ['fee'] } }));
      expect(await test.result('order', 'A')).toEqual({ quoted: 100, charged: 100 });
    });

    it('has its default in the items of a map with a key', async () => {
      const packing = (line: z.ZodType) =>
        order(
          async (flow, input) => {
            const lines = input['lines'] as Order[];
            await flow.map('pack', lines, ({ cents }) => cents, { key: ({ cents }) => Number(cents) });
            await flow.signal('approved');
            return flow.map('charge', lines, ({ fee }) => fee);
          },
          { input: z.object({ lines: z.array(line) }) },
        );
      const input = { lines: [{ cents: 100 }, { cents: 200 }] };
      expect(await resultAfterDeploy(packing(Priced), packing(WithFee), input)).toEqual([5, 5]);
    });

    describe('that a retry keeps', () => {
      async function retried(readsBefore: 'reserve' | 'quote' | 'charge') {
        const release = (input: z.ZodType, isFixed: boolean) =>
          order(
            async (flow, all) => {
              let total = 0;
              const results = [];
              for (const name of ['reserve', 'quote', 'charge']) {
                if (name === readsBefore) total = Number(all['cents']) + Number(all['fee'] ?? 0);
                const cents = total;
                results.push(await flow.step(name, () => (name === 'charge' && !isFixed ? poison('declined') : cents)));
              }
              return results;
            },
            { input },
          );
        const test = await started(release(Priced, false), { cents: 100 });
        await test.restart(release(WithFee, true));
        await test.retry('order', 'A');
        return { test, optional: release(Priced.extend({ fee: z.number().optional() }), true) };
      }

      it.each([
        ['reserve', [100, 100, 100]],
        ['quote', [0, 100, 100]],
      ] as const)('blocks code that reads the field before the step %s', async (readsBefore, results) => {
        const { test, optional } = await retried(readsBefore);
        await expect(test.result('order', 'A')).rejects.toThrow('"fee" is new to this run');

        await test.restart(optional);
        expect(await test.result('order', 'A')).toEqual(results);
      });

      it('has its default in code that reads it before the failed step', async () => {
        const { test } = await retried('charge');
        expect(await test.result('order', 'A')).toEqual([0, 0, 105]);
      });
    });

    it('has its default in code that reads it after that work', async () => {
      const after = order(
        async (flow, input) => {
          await flow.step('quote', () => null);
          const { fee } = input;
          await flow.signal('approved');
          return fee;
        },
        { input: WithFee },
      );
      expect(await resultAfterDeploy(quoting, after, { cents: 100 })).toBe(5);
    });

    it('has its default in code that cannot have done that work without it', async () => {
      const after = order(
        async (flow, input) => {
          const fee = (input['fee'] as number).toFixed(1);
          await quoteAndCharge(flow, input);
          return fee;
        },
        { input: WithFee },
      );
      expect(await resultAfterDeploy(quoting, after, { cents: 100 })).toBe('5.0');
    });
  });

  it('has its default although the history rules out another one', async () => {
    const after = order(
      async (flow, { isChecked, currency }) => {
        if (isChecked === true) await flow.step('check', () => null);
        await flow.signal('approved');
        return [isChecked, currency];
      },
      { input: Priced.extend({ isChecked: z.boolean().default(true), currency: z.string().default('EUR') }) },
    );
    expect(await resultAfterDeploy(before, after, { cents: 500 })).toEqual([undefined, 'EUR']);
  });

  it('arrives together with the other fields that the code cannot do without', async () => {
    const text = z.string().default('none');
    const after = order(
      async (flow, { note, label, isChecked }) => {
        const texts = [(note as string).trim(), (label as string).trim()];
        if (isChecked === true) await flow.step('check', () => null);
        await flow.signal('approved');
        return texts;
      },
      { input: Priced.extend({ note: text, label: text, isChecked: z.boolean().default(true) }) },
    );
    expect(await resultAfterDeploy(before, after, { cents: 500 })).toEqual(['none', 'none']);
  });
});

describe('a field that the schema drops', () => {
  const charge: Run = (flow, { currency = 'EUR' }) => flow.signal('approved').then(() => currency);
  const withCurrency = order(charge, { input: Priced.extend({ currency: z.string().default('EUR') }) });
  const without = order(charge, { input: Priced });
  const inYen = { cents: 500, currency: 'JPY' };

  it.each([
    ['strips', Priced],
    ['rejects', Priced.strict()],
  ])('stops a run that has received it while the schema %s it', async (_, input) => {
    const test = await started(withCurrency, inYen);
    await test.restart(order(charge, { input }));
    await test.signal('order', 'A', 'approved');
    await expect(test.result('order', 'A')).rejects.toThrow(/input field "currency"; keep the field in the input/);

    await test.restart(withCurrency);
    expect(await test.result('order', 'A')).toBe('JPY');
  });

  it('is found inside a record', async () => {
    const withLines = (line: z.ZodType) => order(approve, { input: z.record(z.string(), line) });
    const after = resultAfterDeploy(withLines(Priced.extend({ unit: z.string() })), withLines(Priced), {
      tea: { cents: 1, unit: 'kg' },
    });
    await expect(after).rejects.toThrow('input field "tea.unit"');
  });

  it('does not stop a run that has only its default', async () => {
    expect(await resultAfterDeploy(withCurrency, without, { cents: 500 })).toBe('EUR');
  });

  it('does not stop a run that has never received it', async () => {
    expect(await resultAfterDeploy(without, without, inYen)).toBe('EUR');
  });

  it('fails a rehearsal and the replay of an unfinished history', async () => {
    expect(await rehearsed(withCurrency, without, inYen)).toMatchObject(fails(/knows input field "currency"/));
    const test = await started(withCurrency, inYen);
    await expect(replayHistory(without, await test.history('order', 'A'))).rejects.toThrow('keep the field');
  });
});

describe('a map of objects', () => {
  const customers = ['a', 'b', 'c'].map((id) => ({ id }));
  const idOf = (item: { id: string } | string) => (typeof item === 'string' ? item : item.id);
  const billing = (list: readonly ({ id: string } | string)[], key?: typeof idOf) =>
    order(async (flow) => {
      const ids = await flow.map('invoice', list, idOf, { key });
      await flow.signal('approved');
      return ids;
    });

  it('blocks while its finished items have moved', async () => {
    const test = await started(billing(customers));
    await test.restart(billing(customers.toReversed()));
    await test.signal('order', 'A', 'approved');
    await expect(test.result('order', 'A')).rejects.toThrow(/blocked.*another item at index 0.*restore the list/);

    await test.restart(billing(customers));
    await test.advanceBy(minutes(1));
    expect(await test.result('order', 'A')).toEqual(['a', 'b', 'c']);
  });

  it('fails a rehearsal if its items have moved, or have gained a field without a key', async () => {
    const before = billing(customers);
    expect(await rehearsed(before, billing(customers.toReversed()))).toMatchObject(fails(/another item/));
    const taxed = customers.map((each) => ({ ...each, tax: 0 }));
    expect(await rehearsed(before, billing(taxed))).toMatchObject(fails(/no longer has/));
    expect(await rehearsed(billing(customers, idOf), billing(taxed, idOf))).toMatchObject(passes());
  });

  it('may change to the ids that were the keys of its items', async () => {
    expect(await resultAfterDeploy(billing(customers, idOf), billing(['a', 'b', 'c']))).toEqual(['a', 'b', 'c']);
  });

  it('replays although each step makes its item equal to the next one', async () => {
    const counting = order(async (flow) => {
      const counts = await flow.map('count', [{ n: 0 }, { n: 1 }], (item) => ++item.n);
      await flow.signal('approved');
      return counts;
    });
    expect(await resultAfterDeploy(counting, counting)).toEqual([1, 2]);
  });
});

describe('a patch', () => {
  const listed = { patches: { current: ['sale'] } };
  const sale: Run = async (flow) => (flow.patched('sale') ? 500 : 900);

  it('blocks a run until it is listed', async () => {
    const test = await started(order(sale));
    await expect(test.result('order', 'A')).rejects.toThrow(/blocked.*add the name to "patches.current"/);

    await test.restart(order(sale, listed));
    await test.advanceBy(minutes(1));
    expect(await test.result('order', 'A')).toBe(500);
  });

  it('fails the rehearsal of a run that would take it, if it is not listed', async () => {
    const buggy = order(() => Promise.reject(new TypeError('a bug')));
    expect((await rehearsed(buggy, order(sale))).text).toMatch(/would stay blocked.*"sale"\) is not declared/);
  });

  it('stops the runs that took it, if a definition has dropped it', async () => {
    const test = await started(order((flow, input) => sale(flow, input).then(() => approve(flow, input)), listed));
    await test.restart(order(approve));
    await test.signal('order', 'A', 'approved');
    await expect(test.result('order', 'A')).rejects.toThrow(/patch "sale"; keep the name in "patches.current"/);
  });

  it('applies to the turn that was blocked, although the run first waits for a new limit', async () => {
    const test = await started(
      order(async (flow) => {
        await flow.step('charge', () => null);
        throw new TypeError('a bug');
      }),
    );
    const fixed: Run = (flow, input) => flow.step('charge', () => null).then(() => sale(flow, input));
    await test.restart(order(fixed, { ...listed, limits: { concurrency: 5 } }));
    await test.advanceBy(hours(1));
    expect(await test.result('order', 'A')).toBe(500);
  });

  it('applies to the turn that was blocked in a retry, although another branch has finished since', async () => {
    const branches = (afterCharge: Run): WorkflowDefinition =>
      order(async (flow, input) => {
        const [cents] = await flow.all([
          flow.step('charge', () => null).then(() => afterCharge(flow, input)),
          flow.step('pack', () => new Promise<void>((resolve) => void test.clock.setTimer(seconds(2), resolve))),
        ]);
        return cents;
      }, listed);
    await using test = await testWorkflow(branches(() => Promise.reject(new TypeError('a bug'))));
    const handle = await test.start('order', { id: 'A', input: {} });
    await test.advanceBy(seconds(5));
    await Promise.all([handle.terminate(), test.advanceBy(seconds(1))]);
    await test.restart(branches(sale));
    await test.retry('order', 'A');
    expect([await test.result('order', 'A'), test.steps]).toEqual([500, ['charge', 'pack']]);
  });

  it('after a publish is false for a run that has passed it, and true for a new run', async () => {
    const quoting = (price: Run) =>
      order(async (flow, input) => {
        const approved = flow.signal('approved');
        await flow.publish('quotes', 'sent');
        const cents = await price(flow, input);
        await approved;
        return cents;
      }, listed);
    const test = await started(quoting(async () => 900));
    await test.restart(quoting(sale));
    await test.start('order', { id: 'B', input: {} });
    for (const id of ['A', 'B']) await test.signal('order', id, 'approved');
    expect([await test.result('order', 'A'), await test.result('order', 'B')]).toEqual([900, 500]);
  });
});
