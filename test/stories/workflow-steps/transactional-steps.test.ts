// The recipes of docs/guides/workflows/transactional-steps.md on three workers.
import { aesGcmCodec, days, minutes, poison, seconds, topic, type EffectStore, type RecordedOutcome } from 'pulsework';
import {
  FakeClock,
  memoryOutbox,
  testWorkflow,
  workflowCrashes,
  type FleetProcess,
  type TestFleet,
} from 'pulsework/testing';
import { Workflow, defineWorkflow, workflowContract, type ExtendedFlow, type StepPolicy } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { readEvents, shownChunks } from '../../support/workflow/stream-tools.js';
import { SHORT_EVENTS, crashAll, stayDown } from '../support/events.js';
import { results, startOrders } from '../support/shop.js';
import { ids, running, startFleet } from '../support/story.js';

type Tx = ReturnType<ReturnType<typeof memoryOutbox>['begin']>;
type Commit = (commit: () => Promise<void>, process: FleetProcess) => Promise<void>;

const BUYERS = ids('buyer', 6);
const contract = workflowContract({
  name: 'ticket',
  version: 1,
  input: z.string(),
  result: z.string(),
  streams: { notes: z.string() },
});

const crashAfter: Commit = (commit, { crash }) => commit().then(crash);
const crashBefore: Commit = (_, { crash }) => crash();
const answerLate: Commit = (commit, { sleep }) => commit().then(() => sleep(seconds(20)));
const commitLate: Commit = (commit, { sleep }) => sleep(seconds(20)).then(commit);
const loseAnswer: Commit = (commit) => commit().then(() => Promise.reject(new Error('connection reset')));
const normally: Commit = (commit) => commit();

/** A shop whose `ledger` has a line for each committed write. `commits` says what happens to the next commits. */
async function openShop({ step, config }: { step?: StepPolicy; config?: object } = {}) {
  const shop = {
    ledger: [] as string[],
    commits: [] as Commit[],
    records: [] as RecordedOutcome[],
    debitMs: [] as number[],
    isDown: false,
    hasNotes: false,
    canBook: true,
    canRefund: true,
    database: undefined as unknown as EffectStore<Tx>,
  };
  const connect = (process: FleetProcess): EffectStore<Tx> => ({
    name: 'bank',
    open: () => Promise.resolve(),
    async begin(key, times) {
      if (shop.isDown) throw new Error('the bank is down');
      const answer = await shop.database.begin(key, times);
      if (answer.kind !== 'begun') return answer;
      const commit = (outcome: RecordedOutcome) => {
        shop.records.push(outcome);
        return (shop.commits.shift() ?? normally)(() => answer.transaction.commit(outcome), process);
      };
      return { kind: 'begun', transaction: { ...answer.transaction, commit } };
    },
  });
  const release = (process: FleetProcess) => {
    const effects = connect(process);
    const ticket = defineWorkflow({
      ...contract,
      async run(flow, buyer) {
        const receipt = await flow.step(
          'debit',
          async ({ tx, attempt, write }) => {
            tx.onCommit(() => shop.ledger.push(`debit ${buyer}`));
            await process.sleep(shop.debitMs.shift() ?? seconds(2));
            if (shop.hasNotes) await write('notes', 'debited');
            return `receipt ${attempt}`;
          },
          {
            ...step,
            effects,
            compensate: (done, { tx }) => {
              tx.onCommit(() => shop.ledger.push(`refund ${done}`));
              return shop.canRefund ? undefined : poison('refunds are closed');
            },
          },
        );
        await flow.step('book', () => (shop.canBook ? process.sleep(seconds(30)) : poison('sold out')));
        return receipt;
      },
    });
    return { ...running(ticket), ...config };
  };
  const fleet = await startFleet(release);
  const emptyDatabase = () => (shop.database = memoryOutbox({ clock: fleet.clock }).effects());
  emptyDatabase();
  const buy = async (...commits: Commit[]) => {
    shop.commits = commits;
    await fleet.workflows.start('ticket', { id: 'ann', input: 'ann' });
    await fleet.advanceBy(seconds(3));
  };
  return { shop, fleet, buy, emptyDatabase };
}

const ann = (fleet: TestFleet) => fleet.workflows.handle(contract, 'ann');

async function statusAfter(fleet: TestFleet, ms = minutes(2)) {
  await fleet.advanceBy(ms);
  return (await ann(fleet).describe())?.status;
}

async function terminate(fleet: TestFleet) {
  await ann(fleet).terminate();
  expect(await statusAfter(fleet)).toBe('terminated');
}

it.each(SHORT_EVENTS)('each buyer is debited once through %s', async (_, event) => {
  const { shop, fleet } = await openShop();
  await startOrders(fleet, 'ticket', BUYERS);
  await event(fleet);
  await results(fleet, 'ticket', BUYERS);
  expect(shop.ledger.toSorted()).toEqual(BUYERS.map((buyer) => `debit ${buyer}`));
});

describe('between the commit and the history', () => {
  it.each([
    ['a crash', crashAfter],
    ['a lost answer', loseAnswer],
  ])('after %s, the step returns the committed result', async (_, fault) => {
    const { shop, fleet, buy } = await openShop({ step: { redelivery: { maxDeliveries: 1 } } });
    await buy(fault);
    expect(await ann(fleet).result()).toBe('receipt 1');
    expect(shop.ledger).toEqual(['debit ann']);
    expect(await ann(fleet).timeline()).toMatch(/attempt 1 started and was interrupted\n.*attempt 2 done/);
  });

  it.each([
    ['a crash', crashAfter],
    ['a slow answer', answerLate],
    ['a slow commit', commitLate],
  ])('a cancellation during %s refunds the debit', async (_, fault) => {
    const { shop, fleet, buy } = await openShop();
    await buy(fault);
    await ann(fleet).cancel();
    expect(await statusAfter(fleet)).toBe('cancelled');
    expect(shop.ledger).toEqual(['debit ann', 'refund receipt 1']);
  });

  it('a cancellation waits while the database cannot say whether the step committed', async () => {
    const { shop, fleet, buy } = await openShop();
    await buy((commit, process) => loseAnswer(commit, process).finally(() => (shop.isDown = true)));
    await ann(fleet).cancel();
    expect(await statusAfter(fleet, minutes(1))).toBe('running');
    expect(fleet.logs.map(({ message }) => message)).toContainEqual(expect.stringContaining('may have committed'));
    await fleet.restart();
    shop.isDown = false;
    expect(await statusAfter(fleet, minutes(5))).toBe('cancelled');
    expect(shop.ledger).toEqual(['debit ann', 'refund receipt 1']);
  });

  it("a commit that outlasts the step's timeout counts", async () => {
    const { shop, fleet, buy } = await openShop({ step: { timeoutMs: seconds(3), redelivery: { maxDeliveries: 1 } } });
    await buy(answerLate);
    expect(await ann(fleet).result()).toBe('receipt 1');
    expect(shop.ledger).toEqual(['debit ann']);
  });

  it('a crash after the commit of a refund does not repeat it', async () => {
    const { shop, fleet, buy } = await openShop();
    shop.canBook = false;
    await buy(normally, crashAfter);
    expect(await statusAfter(fleet)).toBe('failed');
    expect(shop.ledger).toEqual(['debit ann', 'refund receipt 1']);
  });

  it('a crash loses no chunk that the step wrote just before its commit', async () => {
    const { shop, fleet, buy } = await openShop();
    shop.hasNotes = true;
    await buy(crashAfter);
    expect(await ann(fleet).result()).toBe('receipt 1');
    const read = async () => {
      const events = [];
      for await (const event of ann(fleet).stream('notes')) events.push(event);
      return events;
    };
    expect(JSON.stringify(await fleet.run(read())).match(/debited|reset/g)).toEqual(['debited']);
  });

  it('a step that commits while only the workflow store is down keeps all its chunks', async () => {
    const ledger: string[] = [];
    const effects = memoryOutbox().effects();
    const sleep = (ms: number): Promise<void> => new Promise((resolve) => test.clock.setTimer(ms, resolve));
    const ticket = defineWorkflow({
      ...contract,
      run: (flow, buyer) =>
        flow.step(
          'debit',
          async ({ tx, write }) => {
            tx.onCommit(() => ledger.push(`debit ${buyer}`));
            await write('notes', 'debiting');
            await sleep(seconds(2));
            await write('notes', 'debited');
            return 'receipt';
          },
          { effects },
        ),
    });
    await using test = await testWorkflow(ticket);
    const handle = await test.start(ticket, { id: 'ann', input: 'ann' });
    await test.advanceBy(seconds(1));
    const endOutage = test.isolateStore();
    await test.advanceBy(minutes(5));
    expect(ledger).toEqual(['debit ann']);
    endOutage();
    await test.result(ticket, 'ann');
    expect(shownChunks(await readEvents(handle.stream('notes')))).toEqual(['debiting', 'debited']);
    expect(ledger).toEqual(['debit ann']);
  });

  it('the record is encrypted with the workflow codec', async () => {
    const workflowCodec = aesGcmCodec({ keys: { k1: Buffer.alloc(32, 7).toString('base64') }, encryptWith: 'k1' });
    const { shop, fleet, buy } = await openShop({ config: { workflowCodec } });
    await buy(crashAfter);
    expect(await ann(fleet).result()).toBe('receipt 1');
    expect(shop.records).toHaveLength(1);
    expect(JSON.stringify(shop.records)).not.toContain('receipt');
  });

  it('a run that outlasts the record waits for an operator instead of debiting again', async () => {
    const { shop, fleet, buy, emptyDatabase } = await openShop();
    await buy(crashAfter);
    emptyDatabase();
    await stayDown(fleet, days(31));
    expect(await statusAfter(fleet)).toBe('stuck');
    expect((await ann(fleet).describe())?.error?.code).toBe('STORE_COMMIT_UNKNOWN');
    expect(shop.ledger).toEqual(['debit ann']);
    await ann(fleet).resume();
    expect(await ann(fleet).result()).toBe('receipt 3');
    expect(shop.ledger).toEqual(['debit ann', 'debit ann']);
  });
});

describe('before the commit', () => {
  it('a cancellation rolls back, although the step ignores its signal', async () => {
    const { shop, fleet, buy } = await openShop();
    shop.debitMs = [seconds(20)];
    await buy();
    await ann(fleet).cancel();
    expect(await statusAfter(fleet)).toBe('cancelled');
    expect(shop.ledger).toEqual([]);
  });

  it('a cancellation after a crash writes nothing', async () => {
    const { shop, fleet, buy } = await openShop();
    await buy(crashBefore);
    await ann(fleet).cancel();
    expect(await statusAfter(fleet)).toBe('cancelled');
    expect(shop.ledger).toEqual([]);
  });

  it('attempts that time out are neither committed nor refunded', async () => {
    const { shop, fleet, buy } = await openShop({ step: { timeoutMs: seconds(5), redelivery: { maxDeliveries: 2 } } });
    shop.debitMs = [seconds(60), seconds(7)];
    await buy();
    expect(await statusAfter(fleet)).toBe('failed');
    expect(shop.ledger).toEqual([]);
  });

  it('an outage of the database uses up no attempt', async () => {
    const { shop, fleet, buy } = await openShop({ step: { redelivery: { maxDeliveries: 1 } } });
    shop.isDown = true;
    await buy();
    expect(await statusAfter(fleet)).toBe('running');
    shop.isDown = false;
    await ann(fleet).result();
    expect(shop.ledger).toEqual(['debit ann']);
  });
});

describe('an operator', () => {
  it.each([
    ['after its commit', crashAfter, undefined, 'receipt 1'],
    ['after its commit, from that step', crashAfter, 'debit', 'receipt 1'],
    ['before its commit', crashBefore, undefined, 'receipt 1'],
  ])('retries a workflow that was terminated %s, and debits once', async (_, fault, from, receipt) => {
    const { shop, fleet, buy } = await openShop();
    shop.hasNotes = true;
    await buy(fault);
    await terminate(fleet);
    await ann(fleet).retry({ from });
    expect(await ann(fleet).result()).toBe(receipt);
    expect(shop.ledger).toEqual(['debit ann']);
    expect(shownChunks(await readEvents(ann(fleet).stream('notes')))).toEqual(['debited']);
  });

  it('retries twice, and the last run refunds the debit of the first', async () => {
    const { shop, fleet, buy } = await openShop();
    await buy(crashAfter);
    await terminate(fleet);
    shop.isDown = true;
    await ann(fleet).retry();
    await fleet.advanceBy(seconds(1));
    await terminate(fleet);
    Object.assign(shop, { isDown: false, canBook: false });
    await ann(fleet).retry();
    expect(await statusAfter(fleet)).toBe('failed');
    expect(shop.ledger).toEqual(['debit ann', 'refund receipt 1']);
  });

  it.each([
    ['has finished', [], true, ['debit ann', 'refund receipt 1', 'debit ann']],
    ['committed before a crash', [normally, crashAfter], true, ['debit ann', 'refund receipt 1', 'debit ann']],
    ['was lost in a crash', [normally, crashBefore], true, ['debit ann']],
    ['is stuck', [], false, ['debit ann']],
  ])('retries a workflow whose refund %s, and one debit stands', async (_, commits, canRefund, ledger) => {
    const { shop, fleet, buy } = await openShop();
    Object.assign(shop, { canBook: false, canRefund });
    await buy(...commits);
    if ((await statusAfter(fleet, 0)) !== 'failed') await terminate(fleet);
    shop.canBook = true;
    await ann(fleet).retry();
    await ann(fleet).result();
    expect(shop.ledger).toEqual(ledger);
  });

  it('forks a workflow that was terminated after its commit, and the fork neither debits nor refunds', async () => {
    const { shop, fleet, buy } = await openShop();
    await buy(crashAfter);
    await terminate(fleet);
    shop.canBook = false;
    const fork = await ann(fleet).fork({ id: 'copy' });
    await expect(fork.result()).rejects.toThrow('sold out');
    expect(shop.ledger).toEqual(['debit ann']);
  });
});

it('a deploy adds "effects" to the items of a running map, and a crash then repeats none', async () => {
  const paid: string[] = [];
  const effects = memoryOutbox({ clock: new FakeClock() }).effects();
  const release =
    (isTransactional: boolean) =>
    ({ sleep }: FleetProcess) => {
      const write = (buyer: string, tx?: Tx) => {
        if (tx === undefined) paid.push(buyer);
        else tx.onCommit(() => paid.push(buyer));
        return sleep(seconds(8));
      };
      const run = (flow: ExtendedFlow) =>
        isTransactional
          ? flow.map('pay', BUYERS, (buyer, { tx }) => write(buyer, tx), { effects, concurrency: 1 })
          : flow.map('pay', BUYERS, (buyer) => write(buyer), { concurrency: 1 });
      return running(defineWorkflow({ name: 'payroll', version: 1, input: z.string(), run }));
    };
  const fleet = await startFleet(release(false));
  await startOrders(fleet, 'payroll', ['may']);
  await fleet.deploy(release(true), { pauseMs: seconds(1) });
  await fleet.advanceBy(seconds(9));
  expect(paid.length).toBeLessThan(BUYERS.length);
  await crashAll(fleet);
  await results(fleet, 'payroll', ['may']);
  expect(paid).toEqual(BUYERS);
});

describe('in the test kit', () => {
  function payment() {
    const ledger: string[] = [];
    const clock = new FakeClock();
    const effects = memoryOutbox({ clock }).effects();
    @Workflow('payment', { version: 1, input: z.number() })
    class Payment {
      run(flow: ExtendedFlow<Payment>, hangingAttempts: number) {
        return flow.step(
          'debit',
          ({ tx, attempt }) => {
            tx.onCommit(() => ledger.push('debit'));
            return attempt <= hangingAttempts ? new Promise<Date>(() => undefined) : new Date(attempt);
          },
          { effects },
        );
      }
    }
    return { ledger, Payment };
  }

  it('kill() rolls back the open transaction', async () => {
    const { ledger, Payment } = payment();
    await using test = await testWorkflow(Payment);
    await test.start(Payment, { id: 'a', input: 1 });
    test.kill();
    await test.restart();
    expect(await test.result(Payment, 'a')).toEqual(new Date(2));
    expect(ledger).toEqual(['debit']);
  });

  it('workflowCrashes finds no call at which a crash repeats the write', async () => {
    const scenario = () => {
      const { ledger, Payment } = payment();
      return { ledger, definitions: [Payment], events: [{ afterMs: 0, workflow: Payment, id: 'a', start: 0 }] };
    };
    for await (const { scenario: done, run } of workflowCrashes(scenario, { faults: ['process-gone'] })) {
      expect([done.ledger, run.workflows.map(({ status }) => status)]).toEqual([['debit'], ['completed']]);
    }
  });

  const calling = (run: (flow: ExtendedFlow) => Promise<unknown>) =>
    defineWorkflow({ name: 'calling', version: 1, input: z.null(), run });

  it('a stub replaces the step without opening its database', async () => {
    const unreachable = () => Promise.reject(new Error('no database in this test'));
    const effects = { name: 'real', open: unreachable, begin: unreachable };
    const workflow = calling((flow) => flow.step('debit', () => 'real', { effects }));
    await using test = await testWorkflow(workflow, { steps: { debit: () => 'stubbed' } });
    await test.start(workflow, { id: 'a', input: null });
    expect(await test.result(workflow, 'a')).toBe('stubbed');
  });

  it.each([
    ['a remote step', { topic: topic('debits'), input: 1 }, {}, 'give its handler the "effects" option'],
    ['a store without begin()', () => 1, { begin: undefined }, 'begin'],
    [
      'a result that cannot be stored',
      ({ tx }: { tx: Tx }) =>
        () =>
          tx,
      {},
      'the result of step "debit"',
    ],
  ])('%s blocks the workflow and commits nothing', async (_, work, overrides, message) => {
    const commits: unknown[] = [];
    const transaction = { tx: {}, commit: async () => void commits.push(1), rollback: async () => undefined };
    const begin = async () => ({ kind: 'begun', transaction });
    const effects = { name: 'custom', open: async () => undefined, begin, ...overrides };
    const workflow = calling((flow) => flow.step('debit', work as never, { effects } as never));
    await using test = await testWorkflow(workflow);
    await test.start(workflow, { id: 'a', input: null });
    const { status, error } = (await test.describe(workflow, 'a'))!;
    expect([status, error?.message, commits]).toEqual(['blocked', expect.stringContaining(message), []]);
  });
});
