// The mistakes that `checkSaga` finds.
import { days, poison } from 'pulsework';
import { checkSaga } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { buy, failureOf, holdsAllOrNothing, scenarioOf, undoAt, workflow, type Saga } from './shop.js';

const forgetsCompensate: Saga = (provider) => ({
  definitions: [
    workflow('order', async (flow) => {
      await buy(flow, provider, 'charge', { compensate: undefined });
      await buy(flow, provider, 'seat');
    }),
  ],
});

describe('checkSaga by itself', () => {
  it('finds a missing compensate', async () => {
    expect(await failureOf(forgetsCompensate)).toContain(
      'refused at seat of order A-1:\n  charge of order A-1 had its effect, but order A-1 ended as failed, and nothing undid it; give the step "compensate"',
    );
  });

  it("finds onCancel: 'stop' on a charge", async () => {
    const failure = await failureOf((provider) => ({
      definitions: [workflow('order', (flow) => buy(flow, provider, 'charge', { onCancel: 'stop' }))],
    }));

    expect(failure).toContain(
      'cancelled-and-answer-lost at charge of order A-1:\n  charge of order A-1 had its effect',
    );
    expect(failure).toContain("remove onCancel: 'stop'");
  });

  it("finds onExhausted: 'fail' on a charge whose fallback charges again", async () => {
    const saga: Saga = (provider) => ({
      definitions: [
        workflow('order', (flow) =>
          buy(flow, provider, 'card', { onExhausted: 'fail' }).catch(() => buy(flow, provider, 'invoice')),
        ),
      ],
    });

    expect(await failureOf(saga, 'answer-lost-always at card of order A-1')).toContain(
      'card of order A-1 had its effect, but order A-1 went on without its result',
    );
  });

  it.each([
    { inside: 'has', problem: /order A-1 is stuck, because nothing undoes its child ticket/ },
    { inside: 'lacks', problem: /seat of ticket \S+ had its effect, but order A-1 ended as failed/ },
  ])('finds a child that nothing undoes, whose step $inside a compensation', async ({ inside, problem }) => {
    const failure = await failureOf((provider) => ({
      definitions: [
        workflow('order', async (flow) => {
          await flow.child('ticket', null);
          await buy(flow, provider, 'charge');
        }),
        workflow('ticket', (flow) => buy(flow, provider, 'seat', inside === 'has' ? {} : { compensate: undefined })),
      ],
    }));

    expect(failure).toMatch(problem);
    expect(failure).toContain('refused at charge of order A-1:');
    expect(failure).toContain('add "compensate" to flow.child');
  });

  it('finds a last child that nothing undoes, by a cancellation that overtakes its end', async () => {
    const saga: Saga = (provider) => ({
      definitions: [
        workflow('order', (flow) =>
          buy(flow, provider, 'charge').then(() => flow.child('ticket', null, { id: 'T-1' })),
        ),
        workflow('ticket', (flow) => buy(flow, provider, 'seat')),
      ],
    });

    expect(await failureOf(saga, 'cancelled-after at seat of ticket T-1')).toContain(
      'order A-1 is stuck, because nothing undoes its child ticket T-1',
    );
  });

  it('finds a missing compensate in a failed scope of a completed run', async () => {
    const saga: Saga = (provider) => ({
      definitions: [
        workflow('order', async (flow) => {
          const byAir = flow.scope('by air', async () => {
            await buy(flow, provider, 'flight', { compensate: undefined });
            await buy(flow, provider, 'taxi');
          });
          await byAir.catch(() => buy(flow, provider, 'train'));
        }),
      ],
    });

    expect(await failureOf(saga, 'refused at taxi of order A-1')).toContain(
      'flight of order A-1 had its effect, but scope "by air" of order A-1 failed',
    );
  });

  it('lists a step that does not say what a rollback does with it', async () => {
    const failure = await failureOf((provider) => ({
      definitions: [
        workflow('order', async (flow) => {
          await buy(flow, provider, 'charge');
          await buy(flow, provider, 'ship', { compensate: undefined });
        }),
      ],
    }));

    expect(failure).toMatch(/^checkSaga: these steps do not say how they are compensated: ship of order\. /);
  });

  it.each([
    { step: 'undo charge', fault: 'refused at seat of order A-1', brokenName: 'giveBack' },
    { step: 'charge', fault: 'no fault', brokenName: 'buy' },
  ] as const)('finds that $step always throws, although a stuck run names it', async ({ step, fault, brokenName }) => {
    const failure = await failureOf((provider) => {
      provider[brokenName] = () => {
        throw new TypeError('no such field');
      };
      const order = workflow('order', (flow) => buy(flow, provider, 'charge').then(() => buy(flow, provider, 'seat')));
      return { definitions: [order] };
    }, fault);

    expect(failure).toContain(`${fault}:\n  ${step} of order A-1 throws without a fault`);
    expect(failure).toContain('no such field');
  });

  it('finds a bug that only a failure reaches', async () => {
    const failure = await failureOf((provider) => ({
      definitions: [
        workflow('order', (flow) =>
          buy(flow, provider, 'charge').catch(
            (error: unknown) => (error as { details: { code: string } }).details.code,
          ),
        ),
      ],
    }));

    expect(failure).toContain('refused at charge of order A-1:\n  order A-1 is blocked');
  });
});

describe("checkSaga with the scenario's check", () => {
  it('finds a step that ignores its key', async () => {
    const failure = await failureOf((provider) => ({
      definitions: [
        workflow('order', (flow) =>
          flow.step('charge', () => provider.buy('charge'), { compensate: undoAt(provider) }),
        ),
      ],
      check: holdsAllOrNothing(provider, 'charge'),
    }));

    expect(failure).toContain('answer-lost-once at charge of order A-1:\n  "check" failed: expected { charge: 2 }');
  });

  it('finds a refund that ignores its key', async () => {
    const failure = await failureOf((provider) => ({
      definitions: [
        workflow('order', async (flow) => {
          await buy(flow, provider, 'charge', { compensate: (item) => provider.giveBack(item) });
          await buy(flow, provider, 'seat');
        }),
      ],
      check: holdsAllOrNothing(provider, 'charge', 'seat'),
    }));

    expect(failure).toContain(
      'refused at seat of order A-1, then answer-lost-once at undo charge of order A-1:\n  "check" failed: expected { charge: -1 }',
    );
  });

  it.each([
    { how: 'returns false', check: () => false, problem: '"check" returned false' },
    { how: 'rejects', check: () => Promise.reject(new Error('too much')), problem: '"check" failed: too much' },
  ])('fails, and tries no fault, if the check of the first run $how', async ({ check, problem }) => {
    const failure = await failureOf((provider) => ({ ...forgetsCompensate(provider), check }));

    expect(failure).toContain(`1 of 1 runs failed\n\nno fault:\n  ${problem}`);
  });
});

describe('the option "only"', () => {
  it('repeats the failure whose name was printed', async () => {
    const [, only] = /\{ only: "(.+)" \}/.exec(await failureOf(forgetsCompensate)) ?? [];

    expect(await failureOf(forgetsCompensate, only)).toContain(`1 of 1 runs failed\n\n${only}:\n  charge of order A-1`);
  });

  it('reaches a fault at a compensation, and judges no other run', async () => {
    const only = 'refused at seat of order A-1, then refused at undo charge of order A-1';
    const judged: string[] = [];
    const saga: Saga = (provider) => ({
      definitions: [workflow('order', (flow) => buy(flow, provider, 'charge').then(() => buy(flow, provider, 'seat')))],
      check: ({ fault, status }) => judged.push(`${fault}: ${status}`),
    });

    expect(await checkSaga(scenarioOf(saga), { only })).toEqual([only]);
    expect(judged).toEqual([`${only}: stuck`]);
  });

  it('rejects a name that matches no fault', async () => {
    expect(await failureOf(forgetsCompensate, 'refused at sat of order A-1')).toContain('"only" names no fault');
  });
});

describe('a scenario that proves nothing', () => {
  it.each<{ name: string; saga: Saga; problem: string }>([
    {
      name: 'has no check',
      saga: (provider) => ({ ...forgetsCompensate(provider), check: undefined as never }),
      problem: '"check"',
    },
    { name: 'runs no step', saga: () => ({ definitions: [workflow('order', async () => 1)] }), problem: 'no step ran' },
    {
      name: 'starts with invalid input',
      saga: (provider) => ({
        ...forgetsCompensate(provider),
        events: [{ afterMs: 0, workflow: 'order', id: 'A-1', start: 7 }],
      }),
      problem: 'order A-1 was never started',
    },
    {
      name: 'never sends a signal',
      saga: () => ({ definitions: [workflow('order', (flow) => flow.signal('paid'))] }),
      problem: 'order A-1 has not ended, and waits for signal "paid"',
    },
    {
      name: 'lasts too long',
      saga: () => ({ definitions: [workflow('order', (flow) => flow.sleep('rest', days(2)))], lastsMs: 1_000 }),
      problem: 'order A-1 has not ended, and waits for sleep "rest"',
    },
  ])('fails if it $name', async ({ saga, problem }) => {
    expect(await failureOf(saga)).toContain(problem);
  });

  it('fails if its state carries over, so that a fault misses its step', async () => {
    let isSoldOut = false;
    const failure = await failureOf((provider) => ({
      definitions: [
        workflow('order', async (flow) => {
          await flow.step('look', () => (isSoldOut ? poison('sold out') : (isSoldOut = true)), {
            compensate: 'unnecessary',
          });
          await buy(flow, provider, 'seat');
        }),
      ],
    }));

    expect(failure).toContain('seat of order A-1 did not run this time');
  });
});
