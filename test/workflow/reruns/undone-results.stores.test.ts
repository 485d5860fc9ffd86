// A retry never goes on with the result of a compensated step, or compensates it again. It repeats a step that was undone
// after its cut, and keeps one that a scope had undone before.
import { minutes } from 'pulsework';
import type { ExtendedFlow, RunningStep, WorkflowsOptions } from 'pulsework/workflow';
import { expect } from 'vitest';
import { NO_SCANS, define, withCleanup } from '../../support/workflow/fleet-tools.js';
import { PayingShop } from '../../support/workflow/paying-shop.js';
import { inVirtualTime, type VirtualFleet } from '../../support/workflow/virtual-fleet.js';

type Code = (flow: ExtendedFlow, shop: PayingShop) => Promise<unknown>;

/** Starts an order. Each action returns the status and the ledger entries that have followed it. */
async function startOrder(fleet: VirtualFleet, code: Code, firstMs = minutes(1)) {
  const shop = new PayingShop((ms) => fleet.pause(ms));
  const definitions: WorkflowsOptions['definitions'] = [
    define('order', (flow) => code(flow, shop)),
    define('payment', async (flow) => {
      const charge = await shop.pay(flow, 'balance');
      await shop.work(flow, 'clear', { seconds: 10, onCancel: 'stop' });
      return charge;
    }),
    define('waiting', (flow) => flow.signal('go')),
  ];
  const workflows = await fleet.worker(definitions, NO_SCANS);
  const handle = await workflows.start('order', { id: 'A', input: null });
  await fleet.advanceBy(firstMs);
  const act = async (call: Promise<unknown>, ms = minutes(1), id = 'A') => {
    shop.ledger.length = 0;
    await fleet.during(call, ms);
    return [(await workflows.describe('order', id))?.status, ...shop.ledger];
  };
  return {
    shop,
    handle,
    act,
    retry: (from?: string, ms?: number) => act(handle.retry({ from }), ms),
    keep: (ms?: number) => act(handle.retry({ keepFinished: true }), ms),
    terminate: () => act(handle.terminate({ children: true })),
    preview: (from?: string) => workflows.previewRetry('order', 'A', { from }),
  };
}

const fulfil: Code = (flow, shop) => shop.fulfil(flow);

function bookHotel(flow: ExtendedFlow, shop: PayingShop): Promise<unknown> {
  const firstChoice = flow.scope('first choice', async () => {
    await shop.pay(flow, 'hotel');
    await shop.work(flow, 'confirm', { seconds: 4, failsOn: 1 });
  });
  return firstChoice.catch(() => shop.pay(flow, 'hostel'));
}

/** Like `fulfil`, but the code goes on after the refund and fails later. */
const fulfilOrApologize: Code = async (flow, shop) => {
  const fulfilment = flow.scope('fulfil', async () => {
    await shop.pay(flow, 'charge');
    if (!shop.isFixed) throw new Error('unknown country');
    await shop.work(flow, 'ship');
  });
  await fulfilment.catch(() => shop.work(flow, 'apologize'));
  await shop.work(flow, 'mail', { failsOn: 1 });
};

inVirtualTime('a retry after a fix repeats a scope that was undone after the cut', async (fleet) => {
  const { shop, retry } = await startOrder(fleet, fulfil);
  shop.isFixed = true;

  await expect(retry()).rejects.toThrow(/step "apologize" has finished.*"from" to "apologize"/);
  expect(await retry('apologize')).toEqual(['completed', 'reserve 2', 'charge 2', 'ship 1']);
});

inVirtualTime('a retry after a fix blocks before it ships on a refund from before the cut', async (fleet) => {
  const { shop, handle, retry, keep, terminate } = await startOrder(fleet, fulfilOrApologize);
  shop.isFixed = true;

  expect(await retry()).toEqual(['blocked']);
  expect((await handle.describe())?.error?.message).toContain('"charge"');
  await terminate();
  await expect(keep()).rejects.toThrow('step "apologize" belongs to an earlier run');
  expect(await retry('charge')).toEqual(['completed', 'charge 2', 'ship 1', 'mail 2']);
});

inVirtualTime('a fork after a fix blocks too', async (fleet) => {
  const { shop, handle, act } = await startOrder(fleet, fulfilOrApologize);
  shop.isFixed = true;

  expect(await act(handle.fork({ id: 'B' }), minutes(1), 'B')).toEqual(['blocked']);
});

inVirtualTime('the "from" that the preview names charges and ships in one retry', async (fleet) => {
  const { shop, retry, preview } = await startOrder(fleet, fulfilOrApologize);
  shop.isFixed = true;

  expect(await preview()).toEqual(['compensated step "charge", which runs again only from "charge"']);
  expect(await retry('charge')).toEqual(['completed', 'charge 2', 'ship 1', 'mail 2']);
});

inVirtualTime('a retry of a scope that fails again before the cut neither charges nor refunds', async (fleet) => {
  const { retry } = await startOrder(fleet, fulfilOrApologize);

  expect(await retry()).toEqual(['completed', 'mail 2']);
});

for (const [use, goOn] of [
  ['returns', async () => undefined],
  ['publishes', (flow) => flow.publish('paid', null)],
  ['starts a child', (flow) => flow.child('payment', null)],
] as const satisfies readonly (readonly [string, Code])[]) {
  inVirtualTime(
    `a retry blocks before it ${use} on a refund, also if the fix removes the compensation`,
    async (fleet) => {
      const { shop, retry } = await startOrder(fleet, async (flow, shop) => {
        const paying = flow.scope('pay', async () => {
          await (shop.isFixed ? shop.work(flow, 'charge') : shop.pay(flow, 'charge'));
          if (!shop.isFixed) throw new Error('unknown country');
          await goOn(flow);
        });
        await paying.catch(() => shop.work(flow, 'apologize', { failsOn: 1 }));
      });
      shop.isFixed = true;

      expect(await retry()).toEqual(['blocked']);
      expect(fleet.broker.topics()).not.toContain(fleet.broker.fullName('paid'));
    },
  );
}

inVirtualTime('a retry does not book a choice again that was abandoned before the cut', async (fleet) => {
  const { shop, retry } = await startOrder(fleet, async (flow, shop) => {
    await bookHotel(flow, shop);
    await shop.fulfil(flow);
  });
  shop.isFixed = true;

  expect(await retry('apologize')).toEqual(['completed', 'hostel 2', 'reserve 2', 'charge 2', 'ship 1']);
});

function rejectOnAbort(signal: AbortSignal): Promise<never> {
  return new Promise((_resolve, reject) => signal.addEventListener('abort', () => reject(signal.reason as Error)));
}

inVirtualTime(
  'a retry runs a race again whose winner was refunded, if its aborted step keeps its key',
  async (fleet) => {
    const { retry, keep } = await startOrder(fleet, async (flow, shop) => {
      const compensate = () => fleet.pause(500).then(() => shop.refund('hotel'));
      await flow.race({
        hotel: flow.scope('hotel', async () => {
          await flow.step('hotel', () => shop.ledger.push('hotel'), { compensate });
          await flow.step('confirm', ({ signal }) => rejectOnAbort(signal), { onCancel: 'stop' });
        }),
        hostel: flow.scope('hostel', () => shop.pay(flow, 'hostel', { seconds: 4 })),
      });
      await shop.work(flow, 'mail', { seconds: 1, failsOn: 1 });
    });

    await expect(retry()).rejects.toThrow('step "confirm" may have had its effect');
    expect(await keep()).toEqual(['completed', 'hotel', 'hostel 2', 'refund hotel', 'mail 2']);
  },
);

inVirtualTime('a retry keeps a handled failure that stopped a scope before the cut', async (fleet) => {
  const { retry } = await startOrder(fleet, async (flow, shop) => {
    const paying = flow.scope('pay', () =>
      flow.all([shop.pay(flow, 'charge', { seconds: 2 }), shop.work(flow, 'check', { seconds: 1, failsOn: 1 })]),
    );
    await flow.all([paying.catch(() => undefined), shop.work(flow, 'mail', { seconds: 5, failsOn: 1 })]);
  });

  expect(await retry()).toEqual(['completed', 'mail 2']);
});

/** The scope times out in the first run. In a cancelled retry it returns, because its code catches the cancellation. */
function payWithOptionalCoupon(flow: ExtendedFlow, shop: PayingShop): Promise<string | undefined> {
  const pay = async () => {
    const charge = await shop.pay(flow, 'charge');
    await flow.signal('coupon').catch(() => undefined);
    return charge;
  };
  return flow.scope('pay', pay, { timeoutMs: 10_000 }).catch(() => undefined);
}

inVirtualTime('a retry that catches its cancellation completes on a new charge', async (fleet) => {
  const { handle, act, retry } = await startOrder(fleet, async (flow, shop) => {
    const reserve = ({ signal }: RunningStep) => Promise.race([fleet.pause(5_000), rejectOnAbort(signal)]);
    const [charge] = await flow.all([
      payWithOptionalCoupon(flow, shop),
      flow.step('reserve', reserve, { compensate: () => undefined }).catch(() => undefined),
    ]);
    if (charge === undefined) await shop.work(flow, 'remind', { failsOn: 1 });
    return charge;
  });
  expect(await retry(undefined, 1_000)).toEqual(['running', 'charge 2']);

  expect(await act(handle.cancel())).toEqual(['completed']);
  expect((await handle.describe())?.result).toBe('charge 2');
});

for (const [cleanup, unlock] of [
  ['a plain step', (flow, shop) => shop.work(flow, 'unlock')],
  ['a cleanup step', (flow, shop) => shop.work(flow, 'unlock', { onCancel: 'finish' })],
  ['a cleanup scope', (flow, shop) => flow.scope('leave', () => shop.work(flow, 'unlock'), { onCancel: 'finish' })],
] as const satisfies readonly (readonly [string, Code])[]) {
  inVirtualTime(`a cancelled retry runs ${cleanup} and refunds, although a scope has returned`, async (fleet) => {
    const { handle, act, retry } = await startOrder(fleet, (flow, shop) => {
      const order = async () => {
        await flow.all([payWithOptionalCoupon(flow, shop), shop.pay(flow, 'reserve', { seconds: 5 })]);
        await shop.work(flow, 'remind', { failsOn: 1 });
      };
      return withCleanup(order(), () => unlock(flow, shop));
    });
    expect(await retry('remind', 1_000)).toEqual(['running', 'charge 2']);

    expect(await act(handle.cancel())).toEqual([
      'cancelled',
      'reserve 2',
      'unlock 2',
      'refund reserve 2',
      'refund charge 2',
    ]);
  });
}

inVirtualTime('a cancelled retry runs the cleanup of a scope that has an undone step', async (fleet) => {
  const { handle, act, retry } = await startOrder(fleet, async (flow, shop) => {
    const pay = async () => {
      await shop.pay(flow, 'charge');
      await withCleanup(flow.signal('coupon'), () => shop.work(flow, 'unlock'));
    };
    await flow.all([
      flow.scope('pay', pay, { timeoutMs: 10_000 }).catch(() => flow.cancelled.throwIfAborted()),
      shop.pay(flow, 'reserve', { seconds: 5 }),
    ]);
    await shop.work(flow, 'remind', { failsOn: 1 });
  });
  expect(await retry('unlock', 1_000)).toEqual(['running', 'charge 2']);

  expect(await act(handle.cancel())).toEqual([
    'cancelled',
    'unlock 2',
    'refund charge 2',
    'reserve 2',
    'refund reserve 2',
  ]);
});

inVirtualTime('a retry runs new cleanup in a cancelled scope that has an undone step', async (fleet) => {
  const { retry } = await startOrder(fleet, async (flow, shop) => {
    let isDeclined = false;
    const releaseSeat = async () => isDeclined && shop.work(flow, 'release seat');
    const awaitApproval = async () => {
      await shop.pay(flow, 'deposit');
      await withCleanup(flow.signal('approved'), releaseSeat);
    };
    const upgrade = flow.scope('upgrade', awaitApproval, { timeoutMs: 10_000 });
    const flight = shop.pay(flow, 'flight', { seconds: 2, failsOn: 2 }).catch(() => {
      isDeclined = true;
      upgrade.cancel();
    });
    await flow.all([flight, upgrade.catch(() => undefined)]);
    await shop.work(flow, 'mail', { failsOn: 1 });
  });

  expect(await retry()).toEqual(['completed', 'deposit 2', 'release seat 1', 'refund deposit 2', 'mail 2']);
});

inVirtualTime('a retry that fails beside an undone step refunds only its own charge', async (fleet) => {
  const { retry } = await startOrder(fleet, async (flow, shop) => {
    await flow.all([shop.pay(flow, 'flight', { seconds: 2, failsOn: 2 }), bookHotel(flow, shop)]);
    await shop.work(flow, 'mail', { failsOn: 1 });
  });

  expect(await retry()).toEqual(['failed', 'hotel 2', 'confirm 2', 'refund hotel 2']);
});

inVirtualTime('a branch can publish beside a scope that runs again', async (fleet) => {
  const { retry } = await startOrder(fleet, async (flow, shop) => {
    const flight = shop.pay(flow, 'flight', { seconds: 2, failsOn: 2 }).catch(() => flow.publish('news', 'no flight'));
    await flow.all([flight, bookHotel(flow, shop)]);
    await shop.work(flow, 'mail', { failsOn: 1 });
  });

  expect(await retry()).toEqual(['completed', 'hotel 2', 'confirm 2', 'mail 2']);
});

inVirtualTime('the method can return while a scope with an undone step still waits', async (fleet) => {
  const { retry } = await startOrder(fleet, async (flow, shop) => {
    const upgrade = () => shop.pay(flow, 'deposit').then(() => flow.signal('approved'));
    const flight = shop.pay(flow, 'flight', { seconds: 2, failsOn: 2 });
    const booking = flow.all([flight, flow.scope('upgrade', upgrade, { timeoutMs: 10_000 }).catch(() => undefined)]);
    if (await booking.catch(() => false)) await shop.work(flow, 'mail', { failsOn: 1 });
  });

  expect(await retry()).toEqual(['completed', 'deposit 2']);
});

for (const [action, goOn] of [
  ['publish', (flow) => flow.publish('news', 'no flight').then(() => flow.sleep('linger', 20_000))],
  ['return', async () => undefined],
] as const satisfies readonly (readonly [string, Code])[]) {
  inVirtualTime(`the method can ${action} while the scope around a step's own scope still waits`, async (fleet) => {
    const { retry } = await startOrder(fleet, async (flow, shop) => {
      const upgrade = () => flow.scope('pay', () => shop.pay(flow, 'deposit')).then(() => flow.signal('approved'));
      const flight = shop.pay(flow, 'flight', { seconds: 2, failsOn: 2 });
      const booking = flow.all([flight, flow.scope('upgrade', upgrade, { timeoutMs: 10_000 }).catch(() => undefined)]);
      if (await booking.catch(() => false)) await shop.work(flow, 'mail', { failsOn: 1 });
      else await goOn(flow);
    });

    expect(await retry()).toEqual(['completed', 'deposit 2', ...(action === 'publish' ? ['refund deposit 2'] : [])]);
  });
}

/** Holds a room until a flight is booked. The retry's flight is declined, so it books another. */
const holdUntilBooked: Code = async (flow, shop) => {
  let isBooked = false;
  const flight = shop
    .pay(flow, 'flight', { seconds: 2, failsOn: 2 })
    .catch(() => shop.pay(flow, 'other flight'))
    .then(() => (isBooked = true));
  const room = flow.scope('room', async () => {
    await shop.pay(flow, 'hold');
    await flow.condition('booked', () => isBooked);
    if (!shop.isFixed) throw new Error('not needed');
    await shop.work(flow, 'check in');
  });
  await flow.all([flight, room.catch(() => undefined)]);
  await shop.work(flow, 'mail', { failsOn: 1 });
};

inVirtualTime('another branch can take a new path while a scope with an undone step only waits', async (fleet) => {
  const { retry } = await startOrder(fleet, holdUntilBooked);

  expect(await retry()).toEqual(['completed', 'hold 2', 'other flight 1', 'refund hold 2', 'mail 2']);
});

inVirtualTime('after a fix, that scope goes on with its new result', async (fleet) => {
  const { shop, retry } = await startOrder(fleet, holdUntilBooked);
  shop.isFixed = true;

  expect(await retry()).toEqual(['completed', 'hold 2', 'other flight 1', 'check in 1', 'mail 2']);
});

inVirtualTime('a retry blocks before an enclosing scope publishes on a refund', async (fleet) => {
  const { shop, retry } = await startOrder(fleet, async (flow, shop) => {
    const paying = flow.scope('fulfil', async () => {
      const charge = await flow.scope('pay', () => shop.pay(flow, 'charge'));
      if (!shop.isFixed) throw new Error('unknown country');
      await flow.publish('paid', charge);
    });
    await paying.catch(() => shop.work(flow, 'apologize', { failsOn: 1 }));
  });
  shop.isFixed = true;

  expect(await retry()).toEqual(['blocked']);
  expect(fleet.broker.topics()).not.toContain(fleet.broker.fullName('paid'));
});

inVirtualTime('a second retry does not wait for a child that the first never restarted', async (fleet) => {
  const code: Code = (flow, shop) => {
    const paying = flow.scope('fulfil', () =>
      flow.all([
        shop.pay(flow, 'deposit'),
        flow.child('payment', null, { compensate: shop.refund }),
        shop.work(flow, 'label', { seconds: 2, failsOn: 1 }),
      ]),
    );
    return withCleanup(paying, () => shop.work(flow, 'unlock', { failsOn: 1, onCancel: 'finish' }));
  };
  const { retry, terminate } = await startOrder(fleet, code, 3_000);
  await terminate();

  expect(await retry()).toEqual(['failed', 'refund deposit 1']);
  expect(await retry()).toEqual(['failed', 'unlock 2']);
});

/** The scope of a payment times out after 2 seconds, and its child ends after 10. The route depends on that end. */
async function chooseRoute(flow: ExtendedFlow, shop: PayingShop, quoteSeconds: number): Promise<void> {
  let route = 'express';
  const pay = () => flow.child('payment', null, { compensate: shop.refund });
  const paying = flow.scope('pay', pay, { timeoutMs: 2_000 }).catch(() => (route = 'economy'));
  const booking = shop.work(flow, 'quote', { seconds: quoteSeconds }).then(() => shop.work(flow, route));
  await flow.all([paying, booking]);
}

inVirtualTime('a retry keeps the route that followed the end of a stopped child', async (fleet) => {
  const { shop, retry } = await startOrder(fleet, (flow, shop) =>
    flow.all([shop.work(flow, 'label', { seconds: 20, failsOn: 1 }), chooseRoute(flow, shop, 15)]),
  );
  expect(shop.ledger).toEqual(['balance 1', 'clear 1', 'refund balance 1', 'quote 1', 'economy 1']);

  expect(await retry()).toEqual(['completed', 'label 2']);
});

inVirtualTime('a retry is refused for the work of a child that has outlived its cancellation', async (fleet) => {
  const { keep } = await startOrder(fleet, (flow, shop) =>
    flow.all([
      shop.pay(flow, 'reserve', { seconds: 1 }),
      shop.work(flow, 'label', { seconds: 6, failsOn: 1 }),
      chooseRoute(flow, shop, 4),
    ]),
  );

  await expect(keep()).rejects.toThrow(/step "clear" of child "payment" \S+ has finished.*retry that child first/);
});

inVirtualTime('a termination with children accepts a child whose start the retry holds back', async (fleet) => {
  const { keep, terminate } = await startOrder(fleet, (flow, shop) =>
    flow.all([
      flow.child('waiting', null),
      shop.pay(flow, 'charge', { seconds: 5 }),
      shop.work(flow, 'label', { seconds: 6, failsOn: 1 }),
    ]),
  );

  expect(await keep(1_000)).toEqual(['running']);
  expect((await terminate())[0]).toBe('terminated');
});

inVirtualTime('the preview names a terminated child only if "from" starts it over', async (fleet) => {
  const { retry, terminate, preview } = await startOrder(fleet, (flow) => flow.child('payment', null), 3_000);
  await terminate();

  expect(await preview()).toEqual([]);
  expect(await preview('payment')).toEqual([
    'step "balance" of child "payment" "order/A/1/0"',
    'step "clear" of child "payment" "order/A/1/0" may have had its effect',
  ]);
  expect(await retry('payment')).toContain('balance 2');
});
