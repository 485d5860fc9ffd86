// What happens to unfinished steps, waits, updates and children when the code that started them ends.
import { once } from 'node:events';
import { days, fixedBackoff, hours, minutes, poison, retryAfter, seconds } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { readTopic } from '../../../src/testing/runtime/read-topic.js';
import { main } from '../../support/workflow/deploys.js';
import { codeOf } from '../../support/workflow/ledger-workflow.js';
import { startInKit } from '../../support/workflow/started-in-kit.js';

const ignore = (): void => undefined;

it.each(['returns', 'continues'])('a run that %s drops its waits, but retries its open step', async (ending) => {
  const code = main(async (flow, input: unknown) => {
    if (input !== null) return;
    void flow.all([flow.sleep('nap', days(1)), flow.signal('never'), flow.condition('never', () => false)]);
    void flow.step('mail', ({ attempt }) => (attempt === 1 ? retryAfter(minutes(1)) : undefined));
    if (ending === 'continues') await flow.continueAsNew('next');
  });
  await using run = await startInKit([code]);

  expect(await run.endAfter(minutes(2))).toMatchObject({ status: 'completed', afterMs: minutes(1) });
  expect(run.test.steps).toEqual(['mail', 'mail']);
});

it.each([
  ['a step', 5],
  ['a sleep', 'WORKFLOW_STEP_FAILED'],
])('an update that awaits %s at the return answers %j, and does not change the result', async (awaits, answer) => {
  const code = main(async (flow) => {
    const state = { total: 0 };
    const clear = () =>
      awaits === 'a step' ? flow.step('clear', () => run.pause(seconds(2))) : flow.sleep('clear', seconds(2));
    flow.onUpdate('add', (n) => clear().then(() => (state.total += n as number)));
    await flow.sleep('wait', seconds(1));
    return state;
  });
  await using run = await startInKit([code]);
  const updated = run.test.workflows.update('main', 'A', 'add', 5).catch(codeOf);

  expect((await run.endAfter(seconds(10))).result).toEqual({ total: 0 });
  expect(await updated).toBe(answer);
});

it('continueAsNew discards the compensations of its run', async () => {
  const code = main(async (flow) => {
    await flow.step(`charge ${flow.run}`, ignore, { compensate: ignore });
    if (flow.run === 1) await flow.continueAsNew(null);
    throw flow.failure('no');
  });
  await using run = await startInKit([code]);

  expect((await run.endAfter(seconds(1))).status).toBe('failed');
  expect(run.test.steps).toEqual(['charge 1', 'charge 2', 'undo charge 2']);
});

it('a cancellation neither aborts a running compensation nor changes the failure', async () => {
  const aborted: boolean[] = [];
  const code = main(async (flow) => {
    await flow.sleep('first', 1);
    await flow.step('charge', ignore, {
      compensate: (_, { signal }) => run.pause(minutes(1)).then(() => void aborted.push(signal.aborted)),
    });
    throw flow.failure('no');
  });
  await using run = await startInKit([code]);
  await run.test.advanceBy(seconds(1));
  await run.test.cancel('main', 'A');

  expect(await run.endAfter(minutes(2))).toMatchObject({ status: 'failed', afterMs: minutes(1) + 1 });
  expect(aborted).toEqual([false]);
});

it.each([TypeError, ReferenceError, SyntaxError])('%o blocks the workflow and compensates nothing', async (Bug) => {
  const code = main(async (flow) => {
    await flow.step('charge', ignore, { compensate: ignore });
    throw new Bug('a bug');
  });
  await using run = await startInKit([code]);

  expect([(await run.endAfter(seconds(1))).status, run.test.steps]).toEqual(['blocked', ['charge']]);
});

it.each<[string, (flow: ExtendedFlow) => Promise<unknown>]>([
  ['loses Promise.any', (flow) => Promise.any([flow.signal('go'), flow.sleep('nap', 1)])],
  ['is in a rejected flow.all', (flow) => flow.all([flow.signal('go'), flow.step('check', () => poison('no'))])],
  ['is in a rejected Promise.all', (flow) => Promise.all([flow.signal('go'), flow.step('check', () => poison('no'))])],
])('a signal wait that %s leaves the signal to the next wait', async (_, first) => {
  const code = main(async (flow) => {
    await first(flow).catch(ignore);
    await flow.sleep('later', minutes(1));
    return flow.signal('go');
  });
  await using run = await startInKit([code]);
  await run.test.advanceBy(seconds(1));
  await run.test.signal('main', 'A', 'go', 7);

  expect((await run.endAfter(minutes(1))).result).toBe(7);
});

it('a retry loop in an ended scope halts after 1,000 rejected calls', async () => {
  let rejections = 0;
  const code = main(async (flow) => {
    const outside = flow.sleep('outside', 100);
    const loop = async (): Promise<void> => {
      await outside;
      for (rejections = 0; rejections < 2_000;) await flow.step('late', ignore).catch(() => rejections++);
    };
    await flow.scope('impatient', loop, { timeoutMs: 5 }).catch(ignore);
    await flow.sleep('end', 200);
  });
  await using run = await startInKit([code]);

  expect([(await run.endAfter(300)).status, rejections, run.test.steps]).toEqual(['completed', 1_000, []]);
});

it('an attempt that returns after twice its timeout is not compensated', async () => {
  const options = {
    timeoutMs: seconds(5),
    redelivery: { maxDeliveries: 1 },
    onExhausted: 'fail',
    compensate: ignore,
  } as const;
  const code = main(async (flow) => {
    await flow.sleep('first', 1);
    const outcome = await flow.step('charge', () => run.pause(seconds(11)), options).catch(codeOf);
    await flow.sleep('linger', minutes(1));
    throw flow.failure(String(outcome));
  });
  await using run = await startInKit([code]);

  expect(await run.endAfter(minutes(2))).toMatchObject({ status: 'failed', message: 'WORKFLOW_STEP_FAILED' });
  expect(run.test.steps).toEqual(['charge']);
});

it('a step has 10 attempts by default, and an attempt that a crash interrupts is not one of them', async () => {
  const work = ({ attempt }: { readonly attempt: number }): Promise<never> =>
    attempt === 1 ? new Promise(ignore) : Promise.reject(new Error('busy'));
  await using run = await startInKit([
    main((flow) => flow.step('work', work, { redelivery: { backoff: fixedBackoff(1) } })),
  ]);
  run.test.kill();
  await run.test.restart();

  expect((await run.endAfter(minutes(1))).code).toBe('WORKFLOW_STEP_FAILED');
  expect(run.test.steps).toHaveLength(11);
});

it('a step gets a new idempotency key after continueAsNew and after a retry', async () => {
  const code = main(async (flow) => {
    await flow.step('charge', () => (flow.run === 2 ? poison('down') : undefined));
    if (flow.run === 1) await flow.continueAsNew(null);
  });
  await using run = await startInKit([code]);
  await expect(run.test.result('main', 'A')).rejects.toThrow('down');
  await run.test.retry('main', 'A');
  await run.test.result('main', 'A');

  expect(new Set(run.test.runs.map(({ idempotencyKey }) => idempotencyKey)).size).toBe(3);
});

it('a detached child outlives the timeout of the scope that started it', async () => {
  const child = main((flow) => flow.sleep('work', minutes(1)), { name: 'child' });
  const code = main((flow) => {
    const start = () => flow.startChild('child', null, { id: 'C' }).then(() => flow.signal('never'));
    return flow.scope('start', start, { timeoutMs: seconds(1) }).catch(codeOf);
  });
  await using run = await startInKit([code, child]);

  expect((await run.endAfter(minutes(2))).result).toBe('WORKFLOW_TIMED_OUT');
  expect((await run.test.describe('child', 'C'))?.status).toBe('completed');
});

it('retrying a child does not change its failed parent', async () => {
  const child = main((flow) => flow.step('ship', () => (flow.run === 1 ? poison('down') : 1)), { name: 'child' });
  await using run = await startInKit([main((flow) => flow.child('child', null, { id: 'C' })), child]);
  await expect(run.test.result('main', 'A')).rejects.toThrow('down');
  const before = await run.test.history('main', 'A');
  await run.test.retry('child', 'C');
  await run.test.advanceBy(minutes(2));

  expect(await run.test.result('child', 'C')).toBe(1);
  expect(await run.test.history('main', 'A')).toEqual(before);
});

it('retrying a parent is rejected after 10 s if its child is still compensating', async () => {
  const child = main(
    async (flow) => {
      await flow.step('book', ignore, { compensate: () => retryAfter(hours(1)) });
      await flow.signal('never');
    },
    { name: 'child' },
  );
  await using run = await startInKit([main((flow) => flow.child('child', null)), child]);
  await run.test.cancel('main', 'A');
  await run.test.advanceBy(seconds(1));
  let code: unknown;
  void run.test.workflows.retry('main', 'A').catch((error: unknown) => (code = codeOf(error)));
  await run.test.advanceBy(seconds(9));
  expect(code).toBeUndefined();
  await run.test.advanceBy(seconds(2));

  expect(code).toBe('ILLEGAL_STATE');
});

it('a parent warns about an unregistered child, and repeats its start after a minute and then ever less often', async () => {
  await using run = await startInKit([main((flow) => flow.child('elsewhere', null))]);
  await run.test.advanceBy(minutes(30));
  const starts = await readTopic(run.test.broker, run.test.clock, 'pulsework-workflow-elsewhere', 'reader');
  const gapsMs = starts.slice(1).map(({ publishTimeMs }, n) => publishTimeMs - starts[n]!.publishTimeMs);

  expect(gapsMs).toEqual([1, 2, 4, 8].map((gap) => minutes(gap)));
  expect(run.logs).toContainEqual(expect.stringContaining('child workflow is not registered'));
});

it('a compensation has its own timeout', async () => {
  const hang = ({ signal }: { readonly signal: AbortSignal }) => once(signal, 'abort');
  const code = main(async (flow) => {
    const policy = { timeoutMs: seconds(5), redelivery: { maxDeliveries: 1 } };
    await flow.step('charge', ignore, { compensate: { run: (_, step) => hang(step), ...policy } });
    throw flow.failure('no');
  });
  await using run = await startInKit([code]);

  expect((await run.endAfter(4_999)).status).toBe('running');
  expect(await run.endAfter(1)).toMatchObject({ status: 'stuck', message: expect.stringContaining('timed out') });
});

it('a worker executes 100 workflows at once by default', async () => {
  await using run = await startInKit([main((flow) => flow.step('hang', () => new Promise(ignore)))]);
  for (let n = 0; n < 105; n++) await run.test.start('main', { id: String(n), input: null });

  expect(run.test.steps).toHaveLength(100);
});

it('a run that returns while a signal handler waits is blocked', async () => {
  const code = main(async (flow) => {
    flow.onSignal('add', () => flow.sleep('slow', minutes(1)));
    await flow.signal('close');
  });
  await using run = await startInKit([code]);
  for (const name of ['add', 'close']) await run.test.signal('main', 'A', name);

  await expect(run.test.result('main', 'A')).rejects.toThrow(/blocked.*await flow.handlersFinished\(\) first/);
});

it('a signal handler can be added to a running workflow without a patch', async () => {
  const code = (listens: boolean) =>
    main(async (flow) => {
      const notes: unknown[] = [];
      if (listens) flow.onSignal('note', (note) => void notes.push(note));
      await flow.step('open', ignore);
      return flow.signal('close').then(() => notes);
    });
  await using run = await startInKit([code(false)]);
  await run.test.signal('main', 'A', 'note', 'before');
  await run.test.restart(code(true));
  await run.test.signal('main', 'A', 'note', 'after');
  await run.test.signal('main', 'A', 'close');

  expect(await run.test.result('main', 'A')).toEqual(['before', 'after']);
});

it('a signal that was sent to an unused id applies to a fork with that id, but a cancellation does not', async () => {
  await using run = await startInKit([main((flow) => flow.step('open', ignore).then(() => flow.signal('go')))]);
  await run.test.signal('main', 'B', 'go', 'early');
  await run.test.cancel('main', 'B');
  await run.test.workflows.terminate('main', 'A');
  await run.test.fork('main', 'A', { id: 'B' });

  await expect(run.test.signal('main', 'B', 'go', 'late')).rejects.toThrow('has ended');
  expect(await run.test.result('main', 'B')).toBe('early');
});

it.each(['cancel', 'terminate'] as const)('idReuse "after-failure" begins a new run after %s()', async (end) => {
  const code = main(async (flow, input: unknown) => input ?? flow.signal('never'), { idReuse: 'after-failure' });
  await using run = await startInKit([code]);
  await run.test.workflows[end]('main', 'A');
  await run.test.advanceBy(seconds(1));
  await run.test.start('main', { id: 'A', input: 'again' });

  expect(await run.test.result('main', 'A')).toBe('again');
});

it('an unread signal with a start begins no run if terminate() came after it', async () => {
  await using run = await startInKit([main((flow) => flow.signal('never'), { idReuse: 'after-end' })]);
  await run.test.signalWithStart('main', { id: 'A', input: null, signal: 'item' });
  await run.test.workflows.terminate('main', 'A');

  expect((await run.endAfter(minutes(1))).status).toBe('terminated');
});
