// What an activation tells operators, through its log lines, its stored waits, listeners, plugins and traces.
import { describe, expect, it, vi } from 'vitest';
import { fixedBackoff, poison } from '../../../../../src/index.js';
import { ProgressFeed } from '../../../../../src/workflow/reporting/progress-feed.js';
import {
  CANCEL,
  HOLD,
  KEY,
  PAUSE,
  TERMINATE,
  activated,
  forever,
  ignore,
  manualWorker,
  signal,
  type Code,
  type TestEvent,
} from '../../../../support/workflow/manual-worker.js';
import { SILENT_LOGGER, telemetryWith } from '../../../../support/workflow/worker-parts.js';

const charge: Code = (_, work) => work('charge');
const remote: Code = (flow) => flow.step('charge', { topic: 'charges', input: 1 });
const childEnded = (end: object = {}): TestEvent => ({ kind: 'child-ended', payload: { run: 1, at: 0, ...end } });
const reply = (fields: object = {}): TestEvent => ({
  kind: 'step-done',
  payload: { run: 1, at: 0, attempt: 1, ...fields },
});

describe('the log', () => {
  const afterSleepCall =
    (next: Code): Code =>
    (flow, work) => (void flow.sleep('nap', 100), next(flow, work));

  it.each<[string, Code, TestEvent[], string[]]>([
    ['is empty for a step', (flow) => flow.step('charge', ignore), [], []],
    ['is empty for a signal', (flow) => flow.signal('go'), [signal('go')], []],
    ['is empty for a reply', remote, [reply()], []],
    ['is empty for an awaited sleep', (flow) => flow.sleep('nap', 0), [], []],
    ['is empty for a scope that ends in time', (flow) => flow.scope('s', async () => 1, { timeoutMs: 100 }), [], []],
    [
      'is empty for the result of a child that arrives twice',
      (flow, work) => flow.child('bill', null, { id: 'b' }).then(() => forever(flow, work)),
      [childEnded(), childEnded()],
      [],
    ],
    ['is empty for a signal that is never awaited', (flow) => void flow.signal('go'), [], []],
    ['names a reply to a replaced run', remote, [reply({ run: 77 })], ['its run was replaced']],
    ['names a sleep that was never awaited', afterSleepCall(ignore), [], ['never awaited a sleep']],
    [
      'has only the failure of a run with such a sleep',
      afterSleepCall((flow) => flow.step('charge', () => poison('no'))),
      [],
      ['step failed', 'workflow failed'],
    ],
    [
      'has only the cancellation of a run with such a sleep',
      afterSleepCall(forever),
      [CANCEL],
      ['ended open operations'],
    ],
  ])('%s', async (_, code, events, lines) => {
    const worker = await activated(code);

    if (events.length > 0) await worker.send(...events);

    expect(worker.logs).toEqual(lines.map((line): unknown => expect.stringContaining(line)));
  });

  it('lists no operations for a cancellation that came before the start', async () => {
    const worker = await manualWorker((flow) => flow.step('charge', ignore, { onCancel: 'finish' }));
    await worker.deliver(signal('other'), CANCEL);

    await worker.activate();

    expect([await worker.history(), worker.countLogs('ended open operations')]).toEqual([
      expect.arrayContaining(['cancelled']),
      0,
    ]);
  });

  it('says why a held step is stuck', async () => {
    const worker = await activated((_, work) => work('charge', HOLD));

    await worker.fail('charge');

    expect(worker.countLogs('stuck: a step has used up its attempts')).toBe(1);
  });

  it('has only one line for a blocked run without a timeout', async () => {
    const worker = await activated((flow) => flow.sleep('', 1));

    expect(worker.logs).toEqual([expect.stringContaining('is blocked')]);
  });

  it.each([
    ['termination', true],
    ['lease lost', false],
  ])('gives the reason "%s" for a step that ignores its abort signal', async (reason, isTerminated) => {
    const warn = vi.fn();
    const worker = await activated(charge, { deps: { logger: { ...SILENT_LOGGER, warn } } });
    await (isTerminated ? worker.send(TERMINATE) : worker.crash());

    for (const progress of [1, 2]) worker.step('charge').heartbeat(progress);

    expect(warn.mock.calls).toEqual([[expect.stringContaining('keeps running'), expect.objectContaining({ reason })]]);
  });
});

describe('the stored wait of a step', () => {
  it.each<[string, object, boolean, number | undefined]>([
    ['that runs without a timeout has no end', {}, false, undefined],
    ['that runs ends after twice its timeout', { timeoutMs: 100 }, false, 200],
    [
      'that backs off ends at its next attempt',
      { timeoutMs: 100, redelivery: { backoff: fixedBackoff(70) } },
      true,
      70,
    ],
    ['that is stuck has no end', HOLD, true, undefined],
  ])('%s', async (_, options, fails, untilMs) => {
    const worker = await activated((_flow, work) => work('charge', options));
    if (fails) await worker.fail('charge');

    expect((await worker.read()).record.waits).toEqual([{ command: 'step', name: 'charge', untilMs }]);
  });
});

it.each<[string, string, number | undefined, TestEvent[], number]>([
  ['the workflow', 'workflow', undefined, [PAUSE], 100],
  ['the type, and then of the workflow', 'workflow', 50, [PAUSE], 50],
  ['the type', 'type', 150, [], 150],
])('after a pause of %s, the record shows when the first pause began', async (_, scope, typeMs, events, sinceMs) => {
  const worker = await manualWorker(forever);
  vi.spyOn(worker.deps.pausedTypes, 'has').mockReturnValue(typeMs !== undefined);
  vi.spyOn(worker.deps.pausedTypes, 'sinceMs').mockReturnValue(typeMs);
  await worker.advanceTo(100);
  await worker.deliver(...events);

  await worker.activate(200);

  expect((await worker.read()).record.error).toMatchObject({
    message: `paused until the ${scope} is unpaused`,
    fields: { sinceMs },
  });
});

it('a listener hears that a run waits only once the worker has released it', async () => {
  const kinds: string[] = [];
  const feed = new ProgressFeed({ hasListeners: true, emit: ({ kind }) => void kinds.push(kind) });
  const worker = await activated((flow, work) => work('charge').then(() => forever(flow, work)), { deps: { feed } });
  expect(kinds).not.toContain('waiting');

  await worker.finish('charge');

  expect(kinds.slice(-1)).toEqual(['waiting']);
});

it('a plugin hears when a run is stuck and when it ends, but not when it goes on', async () => {
  const statuses: string[] = [];
  const reportStatus = ({ status }: { status: string }) => statuses.push(status);
  const worker = await activated((_, work) => work('charge', HOLD), { deps: { reportStatus } });
  await worker.fail('charge');
  await worker.send(signal('other'));
  await worker.send({ kind: 'resume' });

  await worker.finish('charge');

  expect(statuses).toEqual(['stuck', 'completed']);
});

it('a trace shows a handled signal, but not the slot that a map item frees', async () => {
  const event = vi.fn();
  const telemetry = telemetryWith({
    startActivation: () => ({ event, propertiesOf: (given) => given, startStep: ignore, ended: ignore }),
  });
  const call = (item: number) => (item === 1 ? Promise.reject(new Error('busy')) : item);
  const worker = await activated(
    (flow) => {
      flow.onSignal('note', ignore);
      return flow.map('call', [1, 1, 2], call, { concurrency: 2, redelivery: { backoff: fixedBackoff(10_000) } });
    },
    { deps: { telemetry } },
  );
  expect(JSON.stringify((await worker.read()).journal)).toContain('freedItem');

  await worker.send(signal('note'));

  expect(event.mock.calls).toEqual([['signal handled', 'note']]);
});

it.each<[string, Code, string[][]]>([
  ['starts a child', (flow) => flow.child('bill', null), [['bill']]],
  ['awaits the result of another workflow', (flow) => flow.handle('bill', 'b').result(), []],
  ['signals another workflow', (flow) => flow.handle('bill', KEY.id).signal('go', 1), []],
])('the worker hears of a child only if the code starts one: it %s', async (_, code, names) => {
  const onChild = vi.fn();

  await activated(code, { deps: { onChild } });

  expect(onChild.mock.calls).toEqual(names);
});
