// A `transactional` handler commits its outgoing messages and its acknowledgement together. Each test fails a chosen
// call of a scripted transport, and checks the sequence of broker calls.
import { beforeEach, describe, expect, it } from 'vitest';
import {
  defineHandler,
  fixedBackoff,
  poison,
  retry,
  seconds,
  skip,
  success,
  topic,
  type HandlerOptions,
  type Outcome,
} from '../../../src/index.js';
import { embedded } from '../../../src/embedded.js';
import { overrideSubscription } from '../../../src/testing/faults/override-subscription.js';
import { transportWith } from '../../support/fakes/transport-with.js';
import { World } from '../../support/fixtures/runtime-world.js';
import { ScriptedTransactions, answerLost, fails, hangs, notSent } from '../../support/fakes/scripted-transactions.js';

const jobs = topic('jobs');
const out = topic('out');
let world: World;
let scripted: ScriptedTransactions;
beforeEach(() => {
  world = new World();
  scripted = new ScriptedTransactions(embedded({ broker: world.broker }));
});

const answers = (): Outcome => success(out.message('a'), out.message('b'));

/** One message for a handler that gives these outcomes, one after the other. Gives the attempts that it ran. */
async function run(outcomes: readonly (() => Outcome)[], options: HandlerOptions = {}, ms = seconds(200)) {
  const attempts: number[] = [];
  const handler = defineHandler({
    ...{ name: 'h', source: jobs, subscription: 's', publishes: [out], transactional: true },
    redelivery: { maxDeliveries: 2, backoff: fixedBackoff(20) },
    ...options,
    handle: ({ attempt }) => {
      attempts.push(attempt);
      return outcomes[Math.min(attempts.length, outcomes.length) - 1]!();
    },
  });
  const runtime = await world.start({ handlers: [handler], transport: scripted.transport });
  await world.publish('jobs', 1, { key: 'k' });
  await world.clock.advanceBy(ms);
  const published = (await world.read('out')).length;
  const end = { attempts, published, backlog: world.backlog('jobs', 's'), open: scripted.open };
  await world.drain(runtime, 0);
  return end;
}

const DONE = { published: 2, backlog: 0, open: [] };
const WHOLE = (t: string) => [
  ...[`${t} begin`, `${t} publish out`, `${t} publish out`],
  ...[`${t} acknowledge 1:0:-1`, `${t} commit`],
];

describe('a transactional handler that returns success() with outgoing messages', () => {
  it('begins a 10 s transaction, publishes, acknowledges and commits', async () => {
    expect(await run([answers])).toEqual({ ...DONE, attempts: [1] });
    expect(scripted.asked).toEqual(WHOLE('t1'));
    expect(scripted.timeoutMs).toBe(10_000);
    expect(world.reports).toMatchObject([{ outcome: 'success', settlement: 'acknowledge' }]);
  });

  it('uses the configured transaction timeout', async () => {
    await run([answers], { transactional: { timeoutMs: 3_000 } });
    expect(scripted.timeoutMs).toBe(3_000);
  });
});

describe('a transactional handler opens no transaction', () => {
  it.each<readonly [string, () => Outcome, readonly string[]]>([
    ['a success without messages', () => success(), ['acknowledge 1:0:-1']],
    ['skip', () => skip('no'), ['acknowledge 1:0:-1']],
    ['a dead letter', () => poison('bad'), ['publish jobs-s-DLQ', 'acknowledge 1:0:-1']],
  ])('for %s', async (_, outcome, asked) => {
    await run([outcome]);
    expect(scripted.asked).toEqual(asked);
  });
});

describe("a transaction that fails before the input message's ack is sent", () => {
  it.each(['begin', 'publish'] as const)(
    'at the %s step is retried in a new transaction, without rerunning the handler',
    async (step) => {
      scripted.script[step] = [fails()];
      expect(await run([answers])).toEqual({ ...DONE, attempts: [1] });
      const aborted = step === 'begin' ? ['t1 begin'] : ['t1 begin', 't1 publish out', 't1 publish out', 't1 abort'];
      expect(scripted.asked).toEqual([...aborted, ...WHOLE('t2')]);
      expect(world.telemetry.runs).toHaveLength(1);
    },
  );

  it('because the transaction timed out is retried in a new transaction', async () => {
    scripted.script.publish = [fails('TRANSACTION_ENDED', false)];
    scripted.script.abort = [fails('TRANSACTION_ENDED', false)];
    expect(await run([answers])).toMatchObject({ attempts: [1], published: 2, backlog: 0 });
    expect(scripted.asked.slice(-5)).toEqual(WHOLE('t2'));
    expect(await world.deadLetters('jobs', 's')).toEqual([]);
  });

  it('because the broker permanently rejects a publish is aborted and counts as a failed attempt', async () => {
    scripted.script.publish = [fails('MESSAGE_TOO_LARGE', false), undefined, fails('MESSAGE_TOO_LARGE', false)];
    expect(await run([answers])).toEqual({ attempts: [1, 2], published: 0, backlog: 0, open: [] });
    expect(scripted.asked.filter((asked) => asked.endsWith('abort'))).toEqual(['t1 abort', 't2 abort']);
    expect(scripted.asked.slice(-2)).toEqual(['publish jobs-s-DLQ', 'acknowledge 1:0:-1']);
    const [letter] = await world.deadLetters('jobs', 's');
    expect(letter?.properties['pulsework-cause']).toBe('publish-refused');
  });

  it('because begin timed out is retried, and the first transaction is aborted when it finally opens', async () => {
    scripted.script.begin = [(begin) => new Promise((resolve) => world.clock.setTimer(40_000, () => resolve(begin())))];
    expect(await run([answers])).toEqual({ ...DONE, attempts: [1] });
    expect(scripted.asked.filter((asked) => asked.startsWith('t1'))).toEqual(['t1 begin', 't1 abort']);
  });
});

const SINGLE = ['exclusive', 'failover'] as const;
const MANY = ['shared', 'key-shared'] as const;

describe('a transactional ack that failed or may have failed', () => {
  it.each(MANY)('on %s aborts the transaction, which redelivers the message as the same attempt', async (type) => {
    scripted.script.acknowledge = [answerLost()];
    expect(await run([answers], { type, ordering: 'none' })).toEqual({ ...DONE, attempts: [1, 1] });
    const first = ['t1 begin', 't1 publish out', 't1 publish out', 't1 acknowledge 1:0:-1', 't1 abort'];
    expect(scripted.asked).toEqual([...first, ...WHOLE('t2')]);
  });

  it.each(SINGLE)('on %s is followed by one redelivery request after the abort (T-17)', async (type) => {
    scripted.script.acknowledge = [answerLost()];
    expect(await run([answers], { type, ordering: 'none' })).toEqual({ ...DONE, attempts: [1, 1] });
    expect(scripted.asked.slice(3)).toEqual(['t1 acknowledge 1:0:-1', 't1 abort', 'redeliver 1:0:-1', ...WHOLE('t2')]);
  });

  it.each([...SINGLE, ...MANY])(
    'on %s is retried in a new transaction without rerunning the handler if the ack was never sent',
    async (type) => {
      scripted.script.acknowledge = [notSent(), notSent('TRANSACTION_ENDED', false)];
      expect(await run([answers], { type, ordering: 'none' }, seconds(5))).toEqual({ ...DONE, attempts: [1] });
      const refused = (t: string) => [...WHOLE(t).slice(0, 4), `${t} abort`];
      expect(scripted.asked).toEqual([...refused('t1'), ...refused('t2'), ...WHOLE('t3')]);
      expect(world.telemetry.runs).toMatchObject([{ end: 'settled', failedCalls: ['acknowledging', 'acknowledging'] }]);
    },
  );

  it('is retried in a new transaction if it was never sent, even when the abort fails', async () => {
    scripted.script.acknowledge = [notSent()];
    scripted.script.abort = [fails()];
    expect(await run([answers], {}, seconds(5))).toMatchObject({
      attempts: [1],
      published: 2,
      backlog: 0,
      open: ['t1'],
    });
    expect(scripted.asked).toEqual([...WHOLE('t1').slice(0, 4), 't1 abort', ...WHOLE('t2')]);
  });

  it.each(MANY)('on %s causes an immediate redelivery if the ack never reached the broker', async (type) => {
    scripted.script.acknowledge = [fails()];
    expect(await run([answers], { type, ordering: 'none' }, seconds(1))).toEqual({ ...DONE, attempts: [1, 1] });
    expect(scripted.asked.slice(3)).toEqual(['t1 acknowledge 1:0:-1', 't1 abort', 'redeliver 1:0:-1', ...WHOLE('t2')]);
  });

  it('with TRANSACTION_CONFLICT reruns the message as the same attempt, without a dead letter or duplicate output', async () => {
    scripted.script.acknowledge = [fails('TRANSACTION_CONFLICT', false)];
    expect(await run([answers])).toEqual({ ...DONE, attempts: [1, 1] });
    expect(await world.deadLetters('jobs', 's')).toEqual([]);
  });

  it('requests the redelivery after a retried abort, also if the payload is a view of a socket buffer', async () => {
    const inner = embedded({ broker: world.broker });
    const payload = Buffer.alloc(100, '1').subarray(0, 1);
    const withViews = transportWith(inner, {
      async subscribe(spec) {
        const subscription = await inner.subscribe(spec);
        return overrideSubscription(subscription, {
          receive: (signal) => subscription.receive(signal).then((message) => message && { ...message, payload }),
        });
      },
    });
    scripted = new ScriptedTransactions(withViews);
    scripted.script.acknowledge = [answerLost()];
    scripted.script.abort = [fails()];

    expect(await run([answers], { type: 'failover' })).toEqual({ ...DONE, attempts: [1, 1] });
    expect(scripted.asked).toContain('redeliver 1:0:-1');
  });

  it('aborts the transaction, retrying the abort until it succeeds', async () => {
    scripted.script.acknowledge = [answerLost()];
    scripted.script.abort = [fails(), hangs];
    expect(await run([answers])).toEqual({ ...DONE, attempts: [1, 1] });
    expect(scripted.asked.filter((asked) => asked === 't1 abort')).toHaveLength(3);
  });
});

describe("a transactional handler's commit", () => {
  it.each([
    ['fails', fails()],
    ['gets no response', hangs],
  ])('that %s is retried in the same transaction, without repeating the publishes or the ack', async (_, play) => {
    scripted.script.commit = [play, play];
    expect(await run([answers])).toEqual({ ...DONE, attempts: [1] });
    expect(scripted.asked).toEqual([...WHOLE('t1'), 't1 commit', 't1 commit']);
  });

  it('whose response is lost is not repeated or aborted, and the handler does not run again', async () => {
    scripted.script.commit = [answerLost()];
    expect(await run([answers])).toEqual({ ...DONE, attempts: [1] });
    const [first, ...then] = scripted.asked.slice(5);
    expect([first, then.every((asked) => asked === 'redeliver 1:0:-1')]).toEqual(['t1 commit', true]);
    expect(world.telemetry.runs).toMatchObject([{ end: 'dropped' }]);
  });

  it.each([...SINGLE, ...MANY])(
    'with TRANSACTION_OUTCOME_UNKNOWN on %s does not rerun the handler if the transaction did commit',
    async (type) => {
      scripted.script.commit = [answerLost('TRANSACTION_OUTCOME_UNKNOWN', false)];
      expect(await run([answers], { type, ordering: 'none' })).toEqual({ ...DONE, attempts: [1] });
      expect(scripted.asked[5]).toBe('redeliver 1:0:-1');
      expect(scripted.asked.filter((asked) => asked.includes('publish'))).toHaveLength(2);
    },
  );

  it.each([...SINGLE, ...MANY])(
    'with TRANSACTION_OUTCOME_UNKNOWN on %s reruns the handler if the transaction was aborted',
    async (type) => {
      scripted.script.commit = [
        async () => {
          scripted.abortByBroker();
          throw await fails(
            'TRANSACTION_OUTCOME_UNKNOWN',
            false,
          )(async () => undefined).catch((error: unknown) => error);
        },
      ];
      expect(await run([answers], { type, ordering: 'none' })).toEqual({ ...DONE, attempts: [1, 1] });
      expect(scripted.asked.slice(-5)).toEqual(WHOLE('t2'));
    },
  );

  it.each(['TRANSACTION_ENDED', 'TRANSACTION_ABORTED'] as const)(
    'that fails with %s reruns the message as the same attempt',
    async (code) => {
      scripted.script.commit = [
        async (commit) => {
          scripted.abortByBroker();
          await fails(code, false)(commit);
        },
      ];
      expect(await run([answers])).toEqual({ ...DONE, attempts: [1, 1] });
      expect(scripted.asked).not.toContain('redeliver 1:0:-1');
    },
  );

  it('that is aborted repeatedly uses no attempts', async () => {
    const aborted = fails('TRANSACTION_ABORTED', false);
    scripted.script.commit = Array.from({ length: 4 }, () => async (commit) => {
      scripted.abortByBroker();
      await aborted(commit);
    });
    expect(await run([answers, answers, answers, () => retry(), answers])).toMatchObject({
      attempts: [1, 1, 1, 1, 2, 2],
      published: 2,
      backlog: 0,
    });
    expect(await world.deadLetters('jobs', 's')).toEqual([]);
  });
});
