// Rehearsals of releases that keep the commands of waiting runs, but change the values that their code reads or produces.
import { days, defineHandler, hours, seconds, success, topic } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow, type WorkflowOptions } from 'pulsework/workflow';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { fails, passes, rehearsalOf, startFleet, verdictOf } from './verdicts.js';

type Receipt = { readonly id: { readonly serial: number } };
type Result = Awaited<ReturnType<typeof leave>>;
type Sent = [target: unknown, value: { readonly cents?: number; readonly to: string }, options?: unknown];

/** Has the fields of all releases. A stored value has only those of the release that produced it. */
interface Facts {
  readonly stay: { nights: number; email: string; tax: number };
  readonly rate: number;
  readonly room: {
    number: number;
    label: number;
    floor: number;
    isSuite: boolean;
    suite?: boolean;
    price: { cents: number };
  };
  readonly guest: { pets: number };
  readonly checked: string;
}

const centsOf = (rate: unknown) => (rate as { cents: number }).cents;

interface Change {
  readonly rate?: unknown;
  readonly guest?: z.ZodType;
  readonly lastSignal?: string;
  readonly options?: Partial<WorkflowOptions>;
  /** The code after the last wait. */
  readonly leave?: (flow: ExtendedFlow, facts: Facts) => unknown;
}

const Stay = z.object({ nights: z.number(), email: z.string(), voucher: z.string().optional() });
const Guest = z.object({ name: z.string() });
const Bill = z.object({ cents: z.number(), to: z.string() });
const bills = topic('bills', { payload: Bill });
const review = defineWorkflow({ name: 'review', version: 1, input: z.object({ to: z.string() }), run: async () => 1 });

async function leave(flow: ExtendedFlow, { stay, rate, room, checked }: Facts) {
  const cents: number = rate * stay.nights;
  if (checked === 'trusted' && room.isSuite) await flow.step('thank', () => undefined);
  else await flow.step('inspect', () => undefined);
  const receipt = await flow.step('charge', () => ({ number: 7 }));
  await flow.publish(bills, { cents, to: stay.email }, { key: stay.email });
  await flow.child(review, { to: stay.email });
  return { cents, note: `room ${room.number}`, receipt: receipt.number };
}

function hotel(change: Change = {}) {
  const { guest = Guest, lastSignal = 'left' } = change;
  const options: WorkflowOptions = {
    version: 1,
    input: Stay,
    signals: { arrived: guest, [lastSignal]: z.unknown() },
    ...change.options,
  };
  const stays = defineWorkflow({
    name: 'stay',
    ...options,
    async run(flow: ExtendedFlow, input: unknown) {
      const stay = input as Facts['stay'];
      const rate = await flow.step('rate', () => change.rate ?? 100);
      const room = await flow.step('room', () => ({ number: 12, isSuite: stay.nights > 2 }));
      const checked = await flow.step('check', () => 'trusted');
      const guest = await flow.signal('arrived');
      await flow.signal(lastSignal);
      return (change.leave ?? leave)(flow, { stay, rate, room, guest, checked } as Facts);
    },
  });
  const mailer = defineHandler({ name: 'mail', subscription: 'mail', source: 'bills', handle: () => success() });
  return { ...running(stays, review), handlers: [mailer] };
}

async function stay(fleet: TestFleet, id: string, nights: number, ...signals: string[]) {
  await fleet.workflows.start('stay', { id, input: { nights, email: `${id}@example.com`, voucher: 'spring' } });
  for (const name of signals) await fleet.workflows.signal('stay', id, name, { name: 'Ann' });
  await fleet.advanceBy(seconds(2));
}

/** Two stays have ended along different paths, one guest is in the hotel, and one is expected. */
async function busyHotel(release = hotel()) {
  const fleet = await startFleet(release, 1);
  await stay(fleet, 'short', 1, 'arrived', 'left');
  await stay(fleet, 'long', 3, 'arrived', 'left');
  await stay(fleet, 'present', 3, 'arrived');
  await stay(fleet, 'expected', 1);
  return fleet;
}

const using =
  (map: (facts: Facts) => Partial<Facts>): NonNullable<Change['leave']> =>
  (flow, facts) =>
    leave(flow, { ...facts, ...map(facts) });
const withResult = (map: (result: Result, facts: Facts, flow: ExtendedFlow) => unknown): Change => ({
  leave: async (flow, facts) => map(await leave(flow, facts), facts, flow),
});
const rateInCents: Change = { rate: { cents: 100 }, leave: using(({ rate }) => ({ rate: centsOf(rate) })) };

/** The code after the wait, with another step `charge`. */
const charging = (result: unknown, read: (receipt: Receipt) => unknown): Change => ({
  leave(flow, facts) {
    const step = (name: string, run: () => unknown) =>
      name === 'charge'
        ? flow.step(name, () => result).then((each) => ({ number: read(each as Receipt) }))
        : flow.step(name, run);
    return leave(Object.create(flow, { step: { value: step } }) as ExtendedFlow, facts);
  },
});

describe('later harm', () => {
  test('a release with later harm fails, and names the recorded value that the code can no longer use', async () => {
    const fleet = await busyHotel();
    expect(await verdictOf(fleet, hotel(rateInCents))).toMatchObject(
      fails(
        /^error: 2 runs of "stay" version 1 would later produce NaN in "cents" of the message to "bills", because the code reads "cents", which the recorded value of step "rate" lacks$/,
      ),
    );
    await fleet.deploy(hotel(rateInCents));
    await fleet.workflows.signal('stay', 'present', 'left');
    await fleet.advanceBy(seconds(5));
    expect(fleet.published('bills')).toHaveLength(2);
  });

  test.each<[string, Change, RegExp]>([
    [
      'a renamed field in a text',
      { leave: using(({ room }) => ({ room: { ...room, number: room.label } })) },
      /contains "undefined" in "note".*"label".*step "room"/,
    ],
    [
      'a field that became an object',
      { leave: using(({ room }) => ({ rate: room.price.cents })) },
      /TypeError.*"price".*step "room"/,
    ],
    [
      'an object that became a number',
      { leave: using(({ room }) => ({ rate: room as never })) },
      /NaN.*step "room" as a number/,
    ],
    [
      'a renamed field in the result',
      withResult((result, { room }) => ({ ...result, note: room.label })),
      /undefined in "note" of the result/,
    ],
    [
      'a new required input field',
      {
        options: { input: Stay.extend({ tax: z.number() }) },
        leave: using(({ stay, rate }) => ({ rate: rate + stay.tax })),
      },
      /NaN.*"tax", which the stored input lacks/,
    ],
    [
      'a new default of a signal that one run has received',
      {
        guest: Guest.extend({ pets: z.number().default(0) }),
        leave: using(({ guest, rate }) => ({ rate: rate + guest.pets })),
      },
      /^error: 1 run .*NaN.*"pets".*signal "arrived"/,
    ],
    ['a bug in the code after the wait', { leave: () => centsOf(undefined) }, /would later block.*TypeError/],
    [
      'a renamed status',
      {
        leave: (flow, facts) =>
          facts.checked === 'ok' ? leave(flow, facts) : Promise.reject(new Error('not checked')),
      },
      /would later fail: not checked/,
    ],
    [
      'a changed value behind an added step',
      { leave: (flow, facts) => flow.step('log', () => 1).then(() => rateInCents.leave?.(flow, facts)) },
      /NaN.*step "rate"/,
    ],
  ])('a release with later harm fails for %s', async (_, change, text) => {
    expect(await verdictOf(await busyHotel(), hotel(change))).toMatchObject(fails(text));
  });

  test('a release with later harm warns without a completed run, and says what it could not compare', async () => {
    const fleet = await startFleet(hotel(), 1);
    await stay(fleet, 'expected', 1);
    expect(await verdictOf(fleet, hotel(rateInCents))).toMatchObject(
      passes(/^warning: 1 run .* may later produce NaN/),
    );
    expect(await verdictOf(fleet, hotel())).toMatchObject(passes());
    expect((await rehearsalOf(fleet, hotel())).notChecked).toEqual([
      'the code inside steps and handlers',
      "the application's own database migrations",
      expect.stringMatching(/"stay" version 1.*no completed run/),
    ]);
  });
});

describe('changed values', () => {
  const sending = (map: (...args: Sent) => Sent, method: 'publish' | 'child' = 'publish'): Change => ({
    leave(flow, facts) {
      const send = flow[method] as unknown as (...args: Sent) => unknown;
      return leave(
        Object.create(flow, { [method]: { value: (...args: Sent) => send(...map(...args)) } }) as ExtendedFlow,
        facts,
      );
    },
  });

  test.each<[string, Change, RegExp]>([
    [
      'in the result',
      withResult((result) => ({ ...result, cents: result.cents / 100 })),
      /2 of 2 completed runs .* the result from {"cents":300} to {"cents":3}$/,
    ],
    [
      'in a message',
      sending((to, bill, options) => [to, { ...bill, cents: Number(bill.cents) + 1 }, options]),
      /the message to "bills" from {"cents":300} to {"cents":301}$/,
    ],
    [
      'in the key of a message',
      sending((to, bill) => [to, bill, { key: 'eu' }]),
      /the key of the message to "bills" from "long@example.com" to "eu"$/,
    ],
    [
      'in the topic of a message',
      sending((_, bill, options) => ['invoices', bill, options]),
      /no longer publish to "bills"$/,
    ],
    [
      'in the input of a child',
      sending((child) => [child, { to: 'desk' }], 'child'),
      /input of child "review" from {"to":"long@example.com"} to {"to":"desk"}$/,
    ],
    [
      'that chooses a branch',
      { leave: using(({ room }) => ({ room: { ...room, isSuite: Boolean(room.suite) } })) },
      /step "inspect" instead of step "thank", because the code reads "suite"/,
    ],
    [
      'that a branch compares with',
      { leave: using(({ checked }) => ({ checked: checked === 'ok' ? 'trusted' : 'no' })) },
      /step "inspect" instead of step "thank"$/,
    ],
    [
      'that only a step reads',
      { options: { input: Stay.extend({ locale: z.string() }) } },
      /2 runs .* stored the input, which its schema now rejects: locale/,
    ],
    [
      'of a signal',
      { guest: z.object({ names: z.array(z.string()) }) },
      /1 run .* stored signal "arrived".*\n.*1 run .* would reject signal "arrived" as it was last sent/,
    ],
  ])('a changed value %s causes a warning', async (_, change, text) => {
    expect(await verdictOf(await busyHotel(), hotel(change))).toMatchObject(passes(text));
  });

  test('renaming an optional input field that runs have received fails', async () => {
    const input = Stay.omit({ voucher: true }).extend({ coupon: z.string().optional() });
    expect(await verdictOf(await busyHotel(), hotel({ options: { input } }))).toMatchObject(
      fails(/input field "voucher"/),
    );
  });

  test('a changed value that names a later signal causes a warning', async () => {
    const fleet = await startFleet(hotel(), 1);
    await stay(fleet, 'short', 1, 'arrived', 'left');
    await stay(fleet, 'expected', 1);
    expect(await verdictOf(fleet, hotel({ lastSignal: 'gone' }))).toMatchObject(
      passes(/wait for signal "gone" instead of signal "left"/),
    );
  });

  test('a warning shows the old and the new value after redaction', async () => {
    const release = hotel(sending((to, bill, options) => [to, { ...bill, to: bill.to.toUpperCase() }, options]));
    const redacting = { ...release, workflows: { ...release.workflows, redact: [/(?<="to":)"[^"]*"/] } };
    expect(await verdictOf(await busyHotel(), redacting)).toMatchObject(
      passes(/from {"to":\[redacted\]} to {"to":\[redacted\]}$/),
    );
  });
});

describe('safe releases', () => {
  test.each<[string, Change]>([
    ['that changes nothing', {}],
    [
      'that adds a step after the wait',
      { leave: (flow, facts) => flow.step('log', () => 1).then(() => leave(flow, facts)) },
    ],
    [
      'that adds a last step and returns its result',
      withResult(async (result, _, flow) => ({ ...result, receipt: await flow.step('file', () => 1) })),
    ],
    [
      'that branches on a new step',
      {
        leave: async (flow, facts) =>
          (await flow.step('verify', () => 'ok')) === 'ok' ? leave(flow, facts) : Promise.reject(new Error('no')),
      },
    ],
    [
      'that looks up the result of a new step',
      withResult(async (result, _, flow) => ({
        ...result,
        cents: result.cents * { eu: 1 }[await flow.step('zone', () => 'eu' as const)],
      })),
    ],
    [
      'that removes the last steps and their result',
      {
        leave: (flow, { room }) =>
          (room.isSuite ? flow.step('thank', () => undefined) : flow.step('inspect', () => undefined))
            .then(() => flow.publish(bills, { cents: 1, to: '' }))
            .then(() => undefined),
      },
    ],
    ['that adds a sleep', withResult((result, _, flow) => flow.sleep('rest', hours(1)).then(() => result))],
    ['that adds a field to the result', withResult((result) => ({ ...result, currency: 'EUR' }))],
    [
      'that changes the result of a step that is still to run',
      charging({ id: { serial: 7 } }, (receipt) => receipt.id.serial),
    ],
    ['that makes a number of the result of such a step', charging(7, (receipt) => Number(receipt))],
    [
      'that gives a new input field a default',
      {
        options: { input: Stay.extend({ tax: z.number().default(0) }) },
        leave: using(({ stay, rate }) => ({ rate: rate + stay.tax })),
      },
    ],
    [
      'that accepts both forms of a result',
      { rate: { cents: 100 }, leave: using(({ rate }) => ({ rate: Number.isFinite(rate) ? rate : centsOf(rate) })) },
    ],
    ['that adds an optional field to a signal', { guest: Guest.extend({ pets: z.number().optional() }) }],
    ['whose schema compares with the clock', { options: { input: Stay.refine(() => false) } }],
    ['that changes a timeout', { options: { timeoutMs: days(90) } }],
  ])('a safe release %s has no finding', async (_, change) => {
    expect(await verdictOf(await busyHotel(), hotel(change))).toMatchObject(passes());
  });

  test('a safe release has no finding for completed runs from before an earlier change of a result', async () => {
    const fleet = await startFleet(hotel(), 1);
    await stay(fleet, 'old', 1, 'arrived', 'left');
    await fleet.deploy(hotel(rateInCents));
    await stay(fleet, 'present', 1, 'arrived');
    expect(await verdictOf(fleet, hotel(rateInCents))).toMatchObject(passes());
  });

  test('a safe release has no finding once the latest completed runs agree with an earlier change of a value', async () => {
    const dearer = hotel({ leave: using(({ rate }) => ({ rate: rate * 2 })) });
    const fleet = await startFleet(hotel(), 1);
    for (const id of ['a', 'b', 'c']) await stay(fleet, id, 1, 'arrived', 'left');
    await fleet.deploy(dearer);
    for (const id of ['d', 'e', 'f', 'g']) await stay(fleet, id, 1, 'arrived', 'left');
    await stay(fleet, 'expected', 1);
    expect(await verdictOf(fleet, dearer)).toMatchObject(passes());
  });

  test('a safe release has no warning for a change behind a patch, or for retiring that patch', async () => {
    const doubled = (patches: WorkflowOptions['patches']): Change => ({
      options: { patches },
      leave: (flow, facts) => leave(flow, { ...facts, rate: patches?.retired || flow.patched('dear') ? 200 : 100 }),
    });
    const fleet = await busyHotel();
    expect(await verdictOf(fleet, hotel(doubled({ current: ['dear'] })))).toMatchObject(passes());
    await fleet.deploy(hotel(doubled({ current: ['dear'] })));
    await fleet.workflows.signal('stay', 'present', 'left');
    await fleet.advanceBy(seconds(5));
    expect((await verdictOf(fleet, hotel(doubled({ retired: ['dear'] })))).text).not.toMatch(/would change/);
  });
});

test('a rare path is replayed although many later runs took another', async () => {
  const quick = (bonus: (room: Facts['room']) => number) =>
    hotel({
      leave: async (flow, { room }) => (room.isSuite ? flow.step('thank', () => undefined).then(() => bonus(room)) : 0),
    });
  const fleet = await startFleet(
    quick((room) => room.number),
    1,
  );
  await stay(fleet, 'long', 3, 'arrived', 'left');
  await Promise.all(
    Array.from({ length: 110 }, async (_, index) => {
      await fleet.workflows.start('stay', { id: `short-${index}`, input: { nights: 1, email: '' } });
      for (const name of ['arrived', 'left']) {
        await fleet.workflows.signal('stay', `short-${index}`, name, { name: '' });
      }
    }),
  );
  await stay(fleet, 'present', 3, 'arrived');
  const { findings, checked } = await rehearsalOf(
    fleet,
    quick((room) => room.floor * 2),
  );
  expect(findings).toMatchObject([{ status: 'error', examples: ['present'] }]);
  expect(checked.completedRuns).toBe(100);
});
