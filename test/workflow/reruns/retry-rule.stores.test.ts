// A retry keeps what the code has seen and callers have been told, and neither skips nor repeats an effect.
import { poison, seconds } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { main, started } from '../../support/workflow/deploys.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { inVirtualTime } from '../../support/workflow/virtual-fleet.js';

const KEEP = { keepFinished: true };
const REFUSED = 'has work that may still stand';

/** A step that fails in the first run. */
const ship = (flow: ExtendedFlow, result?: unknown) =>
  flow.step('ship', () => (flow.run === 1 ? poison('down') : result));
/** A compensated step that returns true only in the first run. */
const reserve = (flow: ExtendedFlow) => flow.step('reserve', () => flow.run === 1, { compensate: () => undefined });

for (const cause of ['cancellation', 'scope timeout']) {
  inVirtualTime(`the cleanup after a ${cause} does not stand in for work of the same name`, async (fleet) => {
    const mails: string[] = [];
    const pack = async (flow: ExtendedFlow): Promise<void> => {
      const report = (status: string) =>
        flow.step('mail', () => void mails.push(status)).then(() => flow.publish('out', status));
      try {
        await flow.step(
          'pack',
          () => fleet.pause(flow.run === 1 ? 500 : 1),
          cause === 'cancellation' ? {} : { compensate: () => undefined },
        );
        await report('shipped');
      } catch (error) {
        await report('cancelled');
        throw error;
      }
    };
    const code = main((flow) =>
      cause === 'cancellation' ? pack(flow) : flow.scope('pack', () => pack(flow), { timeoutMs: 200 }),
    );
    const workflow = await started(fleet, [code]);
    if (cause === 'cancellation') await workflow.handle.cancel();
    await workflow.outcome();
    await expect(workflow.retry(KEEP)).rejects.toThrow('step "mail" has finished; publish to "out" has finished');
    await workflow.retry({ from: cause === 'cancellation' ? 'pack' : 0 });

    expect(mails).toEqual(['cancelled', 'shipped']);
    expect(await workflow.published('out')).toEqual(mails);
  });
}

inVirtualTime('a retry on another path keeps signals, updates and the work after the paths rejoin', async (fleet) => {
  const steps: string[] = [];
  const code = main(async (flow) => {
    let paid = 0;
    const step = (name: string) => flow.step(name, () => void steps.push(name));
    flow.onSignal('pay', (cents) => void (paid += cents as number));
    flow.onUpdate('add', (cents) => (paid += cents as number));
    await step((await reserve(flow)) ? 'pick' : 'order in');
    await step('invoice');
    const approval = await flow.signal('approved');
    await step('charge');
    return ship(flow, [paid, approval]);
  });
  const workflow = await started(fleet, [code]);
  await workflow.signal('pay', 100);
  await workflow.update(50, 'top-up');
  await workflow.signal('approved', 'ann');
  await workflow.retry(KEEP);

  expect(await workflow.outcome()).toEqual([150, 'ann']);
  expect(steps).toEqual(['pick', 'invoice', 'charge', 'order in']);
  expect(await workflow.update(50, 'top-up')).toBe(150);
});

for (const [doubt, rest] of [
  ['several results', (flow: ExtendedFlow) => flow.step('charge', () => 1).then(() => flow.step('charge', () => 2))],
  ['a result from other random values', (flow: ExtendedFlow, id = flow.uuid()) => flow.step('charge', () => id)],
] as const) {
  inVirtualTime(`a retry on another path blocks at a step that has ${doubt}`, async (fleet) => {
    const code = main(async (flow) => {
      await flow.step((await reserve(flow)) ? 'pick' : 'order in', () => undefined);
      return rest(flow).then(() => ship(flow, 'shipped'));
    });
    const workflow = await started(fleet, [code]);
    await workflow.retry(KEEP);
    expect(await workflow.outcome()).toContain(
      `blocked: the code took another path than the earlier run, which has ${doubt}`,
    );
    await workflow.handle.terminate();
    await fleet.advanceBy(100);
    await workflow.retry({ from: 'order in' });

    expect(await workflow.outcome()).toBe('shipped');
  });
}

inVirtualTime('a retry blocks instead of completing without a confirmed update', async (fleet) => {
  const code = main(async (flow) => {
    if (!(await reserve(flow))) return 'sold out';
    flow.onUpdate('add', () => 'paid');
    return flow.signal('go').then(() => ship(flow));
  });
  const workflow = await started(fleet, [code]);
  await workflow.update(null);
  await workflow.signal('go');
  await workflow.retry(KEEP);

  expect(await workflow.outcome()).toMatch(/^blocked: the earlier run confirmed update "add"/);
});

inVirtualTime('a signal that a retry does not read goes to its continuation', async (fleet) => {
  const code = main(async (flow, input) => {
    if (input === 'next') return flow.signal('go');
    if (!(await reserve(flow))) return flow.continueAsNew('next');
    return flow.signal('go').then(() => ship(flow));
  });
  const workflow = await started(fleet, [code]);
  await workflow.signal('go', 7);
  await workflow.retry(KEEP);

  expect(await workflow.outcome()).toBe(7);
});

inVirtualTime('a retry does not apply an update that was reported as failed', async (fleet) => {
  const code = main(async (flow) => {
    let balance = 0;
    flow.onUpdate('add', (cents) => flow.sleep('clearing', seconds(1)).then(() => (balance += cents as number)));
    await flow.sleep('wait', 500);
    await ship(flow);
    return flow.signal('close').then(() => balance);
  });
  const workflow = await started(fleet, [code]);
  expect(await workflow.update(100, 'first', seconds(1))).toBe('WORKFLOW_STEP_FAILED');
  await workflow.retry();
  expect(await workflow.update(100, 'first')).toBe('WORKFLOW_STEP_FAILED');
  expect(await workflow.update(100, 'second', seconds(2))).toBe(100);
  await workflow.signal('close');

  expect(await workflow.outcome()).toBe(100);
});

inVirtualTime('a retry keeps the uuid that an update returned', async (fleet) => {
  const code = main(async (flow) => {
    let ticket: string | undefined;
    flow.onUpdate('add', () => (ticket = flow.uuid()));
    await flow.condition('booked', () => ticket !== undefined);
    return ship(flow, ticket);
  });
  const workflow = await started(fleet, [code]);
  const told = await workflow.update(null);
  await workflow.retry();

  expect(await workflow.outcome()).toBe(told);
});

inVirtualTime(
  'a retry keeps the uuid and the time that a step used, after a late result and a rerun',
  async (fleet) => {
    const code = main(async (flow) => {
      const options = { timeoutMs: 200, redelivery: { maxDeliveries: 1 }, compensate: () => undefined };
      await flow.step('hold', () => fleet.pause(300), options).catch(() => undefined);
      const first = flow.uuid();
      await reserve(flow);
      const values = [first, flow.uuid(), flow.now()];
      return ship(flow, [await flow.step('create', () => values), values]);
    });
    const workflow = await started(fleet, [code]);
    await workflow.outcome();
    await workflow.retry(KEEP);

    const [created, shipped] = (await workflow.outcome()) as unknown[][];
    expect(created).toHaveLength(3);
    expect(shipped).toEqual(created);
  },
);

inVirtualTime('a fork draws its own uuid for the step that it runs again', async (fleet) => {
  const ids = new Set<string>();
  const workflow = await started(fleet, [
    main((flow, _input, id: string = flow.uuid()) => flow.step('create', () => void ids.add(id))),
  ]);
  await workflow.handle.fork({ id: 'B', from: 'create' });
  await fleet.advanceBy(100);

  expect(ids.size).toBe(2);
});

for (const version of [1, 2]) {
  inVirtualTime(`a retry with version ${version} keeps the default that the input had`, async (fleet) => {
    let count = 0;
    const input = z.object({ id: z.number().default(() => ++count) });
    const run = async (flow: ExtendedFlow, { id }: { id: number }) =>
      ship(flow, (await flow.step('create', () => id)) === id);
    const workflow = await started(fleet, [main(run, { input })], {});
    await workflow.deploy(main(run, { input }), main(run, { input, version: 2 }));
    await workflow.retry({ version });

    expect(await workflow.outcome()).toBe(true);
  });
}

inVirtualTime('a patch applies to the failed step of a retry, but does not repeat a publish', async (fleet) => {
  const code = (asks: boolean) =>
    main(
      async (flow) => {
        await flow.step('charge', () => undefined);
        if (asks && flow.patched('check')) await flow.step('check', () => undefined);
        await flow.publish('out', 'receipt');
        return asks && flow.patched('courier') ? 'by courier' : ship(flow);
      },
      { patches: { current: ['check', 'courier'] } },
    );
  const workflow = await started(fleet, [code(false)]);
  await workflow.deploy(code(true));
  await workflow.retry();

  expect([await workflow.outcome(), await workflow.published('out')]).toEqual(['by courier', ['receipt']]);
});

inVirtualTime('a retry does not repeat the work that another branch did after a sleep', async (fleet) => {
  let mails = 0;
  const code = main(async (flow) => {
    const shipped = ship(flow);
    await flow.sleep('wait', 500).then(() => flow.step('mail', () => ++mails));
    return shipped.then(() => mails);
  });
  const workflow = await started(fleet, [code]);
  await workflow.outcome();
  await workflow.retry(KEEP);

  expect(await workflow.outcome()).toBe(1);
});

inVirtualTime('a retried parent resumes a child that had continued as new', async (fleet) => {
  const sent: number[] = [];
  let isDown = true;
  const pager = main(
    async (flow, { page = 1 }: { page?: number }) => {
      await flow.step('send', () => (page === 3 && isDown ? poison('down') : void sent.push(page)));
      return page < 3 ? flow.continueAsNew({ page: page + 1 }) : 'sent';
    },
    { name: 'pager' },
  );
  const workflow = await started(fleet, [main((flow) => flow.child(pager, { token: flow.uuid() })), pager]);
  await workflow.outcome();
  isDown = false;
  await workflow.retry();

  expect([await workflow.outcome(), sent]).toEqual(['sent', [1, 2, 3]]);
});

for (const failingRound of [1, 2]) {
  inVirtualTime(
    `a parent that is retried in round ${failingRound} does not restart the child of round 1`,
    async (fleet) => {
      let payouts = 0;
      let isDown = true;
      const payout = define('payout', (flow) => flow.step('pay', () => ++payouts));
      const code = main(async (flow, round: number) => {
        await flow.step('load', () => (isDown && round === failingRound ? poison('down') : undefined));
        await flow.child(payout, null, { id: 'invoice' }).catch(() => 'already paid');
        return round < 3 ? flow.continueAsNew(round + 1) : payouts;
      });
      const workflow = await started(fleet, [code, payout], 1);
      await workflow.outcome();
      isDown = false;
      await workflow.retry();

      expect(await workflow.outcome()).toBe(1);
    },
  );
}

type Step = (name: string, ms?: number) => Promise<void>;

const failsInRetry = (flow: ExtendedFlow) =>
  flow.step('reserve', () => (flow.run === 1 ? true : poison('sold out')), { compensate: () => undefined });

const DOUBTFUL_PATHS: Record<string, (flow: ExtendedFlow, step: Step) => Promise<unknown>> = {
  'a step fails into a fallback': async (flow, step) => {
    await failsInRetry(flow).catch(() => step('order in'));
    await step('invoice').then(() => ship(flow));
  },
  'a step fails into a fallback before a publish': async (flow, step) => {
    await failsInRetry(flow).catch(() => step('order in'));
    await flow.publish('out', 'invoice').then(() => ship(flow));
  },
  'the cleanup of a new failure has the name of finished work': async (flow, step) => {
    if (await reserve(flow)) await step('invoice');
    else await flow.step('order in', () => poison('down')).catch(() => step('invoice'));
    await ship(flow);
  },
  'the new path has finished steps in another order': async (flow, step) => {
    for (const name of (await reserve(flow)) ? ['invoice', 'pick'] : ['pick', 'invoice']) await step(name);
    await ship(flow);
  },
  'a branch asks for a step that another branch has run': async (flow, step) => {
    const branch = async (isFirst: boolean): Promise<void> => {
      if (!isFirst) await step('check', 20);
      if ((await reserve(flow)) === isFirst) await step('invoice');
    };
    await flow.all([branch(true), branch(false)]).then(() => ship(flow));
  },
};

for (const [path, run] of Object.entries(DOUBTFUL_PATHS)) {
  inVirtualTime(`every retry blocks if ${path}`, async (fleet) => {
    const steps: string[] = [];
    const code = main((flow) =>
      run(flow, (name, ms = 1) => flow.step(name, () => fleet.pause(ms).then(() => void steps.push(name)))),
    );
    const workflow = await started(fleet, [code]);
    await workflow.retry(KEEP);
    const first = await workflow.outcome();
    await workflow.handle.terminate();
    await fleet.advanceBy(100);
    await workflow.retry(KEEP);

    expect([...steps, ...(await workflow.published('out'))].filter((name) => name === 'invoice')).toHaveLength(1);
    for (const outcome of [first, await workflow.outcome()]) {
      expect(outcome).toMatch(/^blocked: the code took another path/);
    }
  });
}

inVirtualTime('a branch that outlived the failure keeps its work when it changes path', async (fleet) => {
  const steps: string[] = [];
  const code = main(async (flow) => {
    const step: Step = (name, ms = 1) => flow.step(name, () => fleet.pause(ms).then(() => void steps.push(name)));
    const shipped = ship(flow, 'shipped');
    await step('check', 20);
    await step((await reserve(flow)) ? 'pick' : 'order in');
    return step('invoice').then(() => shipped);
  });
  const workflow = await started(fleet, [code]);
  await workflow.retry(KEEP);

  expect([await workflow.outcome(), steps]).toEqual(['shipped', ['check', 'pick', 'invoice', 'order in']]);
});

inVirtualTime('the work after a join keeps its result when one branch changes path', async (fleet) => {
  const steps: string[] = [];
  const code = main(async (flow) => {
    const step = (name: string) => flow.step(name, () => void steps.push(name));
    await flow.all([reserve(flow).then((has) => step(has ? 'pick' : 'order in')), flow.sleep('wait', 50)]);
    await step('invoice');
    return ship(flow, 'shipped');
  });
  const workflow = await started(fleet, [code]);
  await workflow.retry(KEEP);

  expect([await workflow.outcome(), steps]).toEqual(['shipped', ['pick', 'invoice', 'order in']]);
});

inVirtualTime(
  'a retry that is cancelled while a step runs again leaves the later results to the next',
  async (fleet) => {
    const ids: string[] = [];
    const code = main(async (flow) => {
      await flow.step('reserve', () => fleet.pause(flow.run === 2 ? 800 : 1), { compensate: () => undefined });
      const id = flow.uuid();
      await flow.step('invoice', () => void ids.push(id));
      return ship(flow, id);
    });
    const workflow = await started(fleet, [code]);
    await workflow.retry(KEEP);
    await workflow.handle.cancel();
    await workflow.outcome();
    await workflow.retry(KEEP);

    expect([await workflow.outcome()]).toEqual(ids);
  },
);

inVirtualTime('a patch does not make a retry start a child from its beginning', async (fleet) => {
  let invoices = 0;
  let isDown = true;
  const billing = define('billing', async (flow) => {
    await flow.step('invoice', () => ++invoices);
    return flow.step('send', () => (isDown ? poison('down') : invoices));
  });
  const code = (asks: boolean) =>
    main(
      async (flow) => {
        if (asks && flow.patched('check')) await flow.step('check', () => undefined);
        return flow.child(billing, flow.uuid());
      },
      { patches: { current: ['check'] } },
    );
  const workflow = await started(fleet, [code(false), billing]);
  await workflow.outcome();
  isDown = false;
  await workflow.deploy(code(true), billing);
  await workflow.retry();

  expect(await workflow.outcome()).toBe(1);
});

/** A step that fails after `ship`, in the first `runs` runs. */
const check = (flow: ExtendedFlow, pause: (ms: number) => Promise<unknown>, runs = 1) =>
  flow.step('check', () => pause(20).then(() => (flow.run <= runs ? poison('no answer') : undefined)));

async function withCleanup(work: Promise<unknown>, cleanUp: () => Promise<unknown>): Promise<void> {
  try {
    await work;
  } finally {
    await cleanUp();
  }
}

const CAUGHT_FAILURES: Record<string, (checked: Promise<unknown>, step: Step) => Promise<unknown>> = {
  'at once': (checked) => checked.catch(() => undefined),
  'after a fallback': (checked, step) => checked.then(() => step('pick')).catch(() => step('order in')),
  'after a join': (checked, step) => Promise.all([checked.catch(() => undefined), step('pack', 40)]),
  'after a cleanup': (checked, step) => withCleanup(checked, () => step('unlock')).catch(() => undefined),
  'after a cleanup and a join': (checked, step) =>
    Promise.allSettled([withCleanup(checked, () => step('unlock')), step('pack', 40)]),
};

for (const [when, recover] of Object.entries(CAUGHT_FAILURES)) {
  inVirtualTime(`a retry is refused if a branch has caught a later failure and gone on ${when}`, async (fleet) => {
    const steps: string[] = [];
    const code = main(async (flow) => {
      const step: Step = (name, ms = 1) => flow.step(name, () => fleet.pause(ms).then(() => void steps.push(name)));
      const shipped = flow.step('ship', () => (flow.run < 3 ? poison('down') : 'shipped'));
      const checked = check(flow, (ms) => fleet.pause(ms));
      await Promise.allSettled([shipped, recover(checked, step).then(() => step('invoice'))]);
      return shipped;
    });
    const workflow = await started(fleet, [code]);
    await workflow.outcome();
    const first = [...steps];

    expect(first).toContain('invoice');
    await expect(workflow.retry()).rejects.toThrow('step "invoice" has finished');
    // It is not known whether the work after a failure needs that failure.
    const outcome = await workflow.retry(KEEP).then(() => workflow.outcome(), String);
    expect([outcome, steps]).toEqual([
      expect.stringMatching(when === 'after a join' ? /^blocked: the code took another path/ : REFUSED),
      first,
    ]);
  });
}

for (const place of ['after allSettled', 'in a branch that throws again']) {
  inVirtualTime(`retries with "from" repeat a later failure and its cleanup ${place}`, async (fleet) => {
    const mails: string[] = [];
    const code = main(async (flow) => {
      const mail = (text: string) => flow.step('mail', () => void mails.push(text));
      const shipped = flow.step('ship', () => (flow.run < 3 ? poison('down') : 'shipped'));
      const checked = check(flow, (ms) => fleet.pause(ms), 2);
      const report = () => mail(`run ${flow.run}`);
      const branch = place === 'after allSettled' ? checked : withCleanup(checked, report);
      await Promise.allSettled([shipped, branch]);
      if (branch === checked) await report();
      return shipped.then((result) => branch.then(() => result));
    });
    const workflow = await started(fleet, [code]);
    await workflow.outcome();
    await expect(workflow.retry(KEEP)).rejects.toThrow(REFUSED);
    await workflow.retry({ from: 'ship' });
    await workflow.outcome();
    await workflow.retry({ from: 'ship' });

    expect([await workflow.outcome(), mails]).toEqual(['shipped', ['run 1', 'run 2', 'run 3']]);
  });
}

inVirtualTime(
  'a retry blocks instead of repeating the work of a branch that caught a failure and joined a compensated step',
  async (fleet) => {
    const steps: string[] = [];
    const code = main(async (flow) => {
      const shipped = ship(flow, 'shipped');
      const checked = check(flow, (ms) => fleet.pause(ms)).catch(() => undefined);
      const packed = flow.step('pack', () => fleet.pause(40).then(() => 1), { compensate: () => undefined });
      await Promise.allSettled([
        shipped,
        Promise.all([checked, packed]).then(() => flow.step('invoice', () => void steps.push('invoice'))),
      ]);
      return shipped;
    });
    const workflow = await started(fleet, [code]);
    await workflow.outcome();
    await workflow.retry(KEEP);
    expect([await workflow.outcome(), steps]).toEqual([
      expect.stringMatching(/^blocked: the code took another path/),
      ['invoice'],
    ]);
  },
);
