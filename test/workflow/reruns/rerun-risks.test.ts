// The cleanup, first steps and signals that the preview of a retry or fork names, and the warnings of the call itself.
import { poison } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { main } from '../../support/workflow/deploys.js';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

type Code = (flow: ExtendedFlow) => Promise<unknown>;

const step = (flow: ExtendedFlow, name: string, options = {}) => flow.step(name, () => 1, options);
const described = (kind: string, names: string[]) => names.map((name) => `${kind} "${name}"`);
const ship: Code = (flow) => flow.step('ship', () => poison('down'));
const shipAndRelease: Code = (flow) => withCleanup(ship(flow), () => step(flow, 'release'));

async function failedAfter(before: Code, failing: Code = shipAndRelease) {
  const worker = await oneWorker([main((flow) => before(flow).then(() => failing(flow)))]);
  await worker.start('main', 'a');
  const preview = (from?: string) => worker.workflows.previewRerun('main', 'a', { kind: 'retry', from });
  return { ...worker, preview };
}

it.each<[string, Code, unknown[]]>([
  ['the last step of a loop, by its number', (flow) => step(flow, 'lock').then(() => step(flow, 'lock')), [1]],
  ['no publish', (flow) => step(flow, 'lock').then(() => flow.publish('out', 1)), ['lock']],
  ['no cleanup', (flow) => step(flow, 'lock').then(() => step(flow, 'tidy', { onCancel: 'finish' })), ['lock']],
  ['each earlier step', (flow) => step(flow, 'lock').then(() => step(flow, 'pack')), ['lock', 'pack']],
])('the safer starts after a cleanup include %s', async (_, before, starts) => {
  const { preview } = await failedAfter(before);

  expect((await preview()).saferStarts.map(({ from }) => from)).toEqual(starts);
});

it.each([
  ['without "from" repeats the cleanup, and suspects it', undefined, ['release'], ['release']],
  ['from the failed step does the same', 'ship', ['release'], ['release']],
  ['from an earlier step repeats that too, and suspects no cleanup', 'pack', ['pack', 'release'], []],
])('a retry %s', async (_, from, repeats, cleanup) => {
  const { preview } = await failedAfter((flow) => step(flow, 'lock').then(() => step(flow, 'pack')));

  expect(await preview(from)).toMatchObject({
    repeats: described('step', repeats),
    cleanup: described('step', cleanup),
  });
});

it('a retry that keeps no work has no cleanup to suspect', async () => {
  const { preview } = await failedAfter(() => Promise.resolve());

  expect(await preview()).toMatchObject({ repeats: ['step "release"'], cleanup: [], saferStarts: [] });
});

it('a kept cleanup is reported with the last compensated step before it', async () => {
  const undone = { compensate: () => 0 };
  const { preview } = await failedAfter(async (flow) => {
    await step(flow, 'tidy', { onCancel: 'finish' });
    await step(flow, 'lock', undone);
    await step(flow, 'pack');
    await step(flow, 'unlock', { onCancel: 'finish' });
    await step(flow, 'charge', undone);
  }, ship);

  expect(await preview()).toMatchObject({
    repeats: [],
    skippedCleanup: ['step "unlock"'],
    saferStarts: [{ from: 'lock' }],
  });
});

it.each<[string, Code, string | undefined, string[]]>([
  ['repeats nothing', ship, undefined, []],
  ['repeats a cleanup', shipAndRelease, undefined, ['may repeat finished work', 'cleanup may have undone']],
  ['repeats what "from" asks for', shipAndRelease, 'lock', []],
])('a retry that %s warns only of what the operator has not chosen', async (_, failing, from, warnings) => {
  const { workflows, fleet } = await failedAfter((flow) => step(flow, 'lock'), failing);
  fleet.logs.length = 0;
  await workflows.retry('main', 'a', { from });

  expect(fleet.logs).toEqual(warnings.map((text) => expect.stringContaining(text) as unknown));
});

it('only a retry warns of an earlier fork', async () => {
  const { workflows, fleet } = await failedAfter((flow) => step(flow, 'lock'), ship);
  const warnings = () => fleet.logs.filter((line) => line.includes('although it has a fork'));
  for (const id of ['b', 'c']) await workflows.fork('main', 'a', { id });
  expect(warnings()).toEqual([]);
  await workflows.retry('main', 'a');

  expect(warnings()).toHaveLength(1);
});

describe('a fork from the first step', () => {
  /** A wait receives "paid", a handler receives "note", and "late" arrives after one of its waits has timed out. */
  async function signalled() {
    const worker = await oneWorker([
      main(async (flow) => {
        await step(flow, 'begin');
        flow.onSignal('note', () => undefined);
        await flow.signal('paid');
        await flow.signal('late', { timeoutMs: 1 });
        await flow.signal('late');
      }),
    ]);
    const handle = await worker.start('main', 'a');
    for (const name of ['note', 'paid', 'late']) await worker.outcomeOf(handle.signal(name));
    return worker;
  }

  it.each([
    ['without signals waits for all of them again', false, ['note', 'paid', 'late'], []],
    ['with signals has some of them earlier than the original', true, [], ['note', 'late']],
  ])('%s', async (_, withSignals, awaited, early) => {
    const { workflows } = await signalled();

    expect(await workflows.previewRerun('main', 'a', { kind: 'fork', from: 'begin', withSignals })).toMatchObject({
      awaited: described('signal', awaited),
      earlySignals: described('signal', early),
    });
  });

  it.each([
    ['is running', false, true],
    ['has completed', true, false],
  ])('receives the unread signals only of an original that needs them: it %s', async (_, hasEnded, isReceived) => {
    const { workflows, store, outcomeOf } = await oneWorker([
      main((flow) => step(flow, 'begin').then(() => flow.signal('end'))),
    ]);
    const handle = await workflows.start('main', { id: 'a', input: null });
    await outcomeOf(handle.signal('spare'));
    if (hasEnded) await outcomeOf(handle.signal('end'));
    await outcomeOf(workflows.fork('main', 'a', { id: 'b', from: 'begin', withSignals: true }));
    const { inbox, journal } = (await store.read({ name: 'main', id: 'b' }))!;

    expect(JSON.stringify([inbox, journal]).includes('spare')).toBe(isReceived);
  });
});
