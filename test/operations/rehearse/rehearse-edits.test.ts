// Rehearsals of edits that change the commands of a workflow, or the schemas of what its runs have yet to read.
import { seconds } from 'pulsework';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { ids } from '../../stories/support/story.js';
import {
  afterGo,
  child,
  configOf,
  deploys,
  go,
  inTurn,
  nothing,
  receipts,
  relay,
  send,
  wait,
  withFee,
  type Code,
} from './outlook-cases.js';
import { expectFindings, startFleet } from './verdicts.js';

describe('edited commands', () => {
  const paying = (name: string, isSent: boolean) =>
    afterGo(async (flow) => ({ state: (await flow.step(name, () => 'ok')) === 'ok' ? 'paid' : 'refused', isSent }));
  const reviewed = afterGo((flow, _, cents) => flow.step(cents > 10 ? 'review' : 'approve', () => undefined));
  const approved = afterGo((flow) => flow.step('approve', () => undefined));
  const asking = (cents: number) =>
    afterGo((flow) =>
      flow
        .step('check', { topic: 'checks', input: { cents } }, { timeoutMs: 5, redelivery: { maxDeliveries: 1 } })
        .catch(() => null),
    );
  const afterEmptySteps =
    (rest: Code): Code =>
    async (flow, input) => {
      await Promise.all(ids('notify', 20).map((name) => flow.step(name, () => undefined)));
      return rest(flow, input);
    };
  const gathering =
    (extra: number): Code =>
    async (flow) => {
      let count = 0;
      flow.onSignal('go', () => void (count += 1));
      await flow.condition('first', () => count >= 1);
      const { needed } = await flow.step('quorum', () => ({ needed: 2 }));
      await flow.condition('all', () => count >= needed + extra);
    };

  const counting =
    (rest: (flow: Parameters<Code>[0], isAtLeast: (needed: number) => boolean) => Promise<unknown>): Code =>
    async (flow) => {
      let count = 0;
      flow.onSignal('go', () => void (count += 1));
      await flow.signal('open');
      await rest(flow, (needed) => count >= needed);
    };
  const once = {
    before: counting((flow, isAtLeast) => flow.condition('enough', () => isAtLeast(1))),
    runs: { done: inTurn(send('open'), wait(10), go), open: nothing },
  };
  const tidying = counting(async (flow, isAtLeast) => {
    await flow.condition('enough', () => isAtLeast(1));
    const isCancelled = await flow.signal('end').then(
      () => false,
      () => true,
    );
    await flow.condition('cancelled', () => isCancelled);
  });
  const reporting = (limit: number) =>
    afterGo(async (flow, _, cents) => {
      await flow.step(cents > limit ? 'review' : 'approve', () => undefined);
      if (cents > limit) await flow.publish(receipts, cents);
    });

  deploys({
    'a condition that depends on the result of an added step is not called unmet': {
      ...once,
      after: counting(async (flow, isAtLeast) => {
        const { extra } = await flow.step('quorum', () => ({ extra: 0 }));
        await flow.condition('enough', () => isAtLeast(1 + extra));
      }),
      findings: [],
    },
    'a condition that the run no longer needs for its end is not called unmet': {
      ...once,
      after: counting((flow, isAtLeast) =>
        Promise.race([flow.condition('enough', () => isAtLeast(2)), flow.step('decide', () => 1)]),
      ),
      findings: [],
    },
    'a condition that a cancellation met is not called unmet': {
      before: tidying,
      after: tidying,
      runs: {
        done: inTurn(once.runs.done, wait(10), (fleet, id) => fleet.workflows.cancel('order', id)),
        open: nothing,
      },
      findings: [],
    },
    'each of two harms is named with its own cause': {
      before: withFee({}, () => 'paid'),
      after: withFee({}, (fee, flow) => (flow.id.endsWith('net') ? fee.cents * 2 : `${fee.tax} cents`)),
      runs: { 'done-net': go, 'done-tax': go, 'open-net': nothing, 'open-tax': nothing },
      findings: [/contains "undefined" .* because the code reads "tax"/, /NaN .* because the code reads "cents"/],
    },
    'another branch is named in place of the message that it lacks': {
      before: reporting(10),
      after: reporting(100),
      runs: { small: send('go', 5), middle: send('go', 50), large: send('go', 500), open: nothing },
      findings: [/would go on to step "approve" instead of step "review"$/],
    },
    'a field that would only bypass the harm is a suspect, and not its cause': {
      before: withFee({}, (_, flow) => flow.step('pay', () => 1)),
      after: withFee({}, (fee, flow) => (fee.rebate ? 0 : flow.step('pay', () => 1).then(() => NaN))),
      findings: [/later produce NaN as the result$/, /may behave differently because the code reads "rebate"/],
    },
    'an added step may decide another outcome': {
      before: afterGo((flow) => flow.step('pay', () => 1).then(() => 'paid')),
      after: afterGo(async (flow) => {
        const verdict = await flow.step('screen', () => 'ok');
        await flow.step('pay', () => 1);
        return verdict === 'ok' ? 'paid' : 'held';
      }),
      findings: [],
    },
    'of two outcomes after a renamed step, only the one that does not depend on its result is named': {
      before: paying('pay', true),
      after: paying('charge', false),
      findings: [/would change the result from {"isSent":true} to {"isSent":false}$/],
    },
    'a message that depends on the result of an added step is not lost': {
      before: afterGo((flow) => flow.publish(receipts, 5)),
      after: afterGo(async (flow) => {
        if ((await flow.step('added', () => ({ errors: 0 }))).errors < 1) await flow.publish(receipts, 5);
      }),
      findings: [],
    },
    'the input of a child is not compared with that of the child which it replaces': {
      before: afterGo((flow) => flow.child(child, 3)),
      after: afterGo((flow) => flow.child(relay, 5)),
      findings: [],
    },
    'a changed request of a remote step is named': {
      before: asking(5),
      after: asking(6),
      findings: [
        /would change the request of step "check" from {"cents":5} to {"cents":6}$/,
        /which has no subscription/,
      ],
    },
    'a branch that is removed is named if an older run took the other one': {
      before: reviewed,
      after: approved,
      runs: { small: send('go', 5), large: send('go', 50), open: nothing },
      findings: [/would go on to step "approve" instead of step "review"$/],
    },
    'a step that only the older runs have may have been removed before': {
      before: reviewed,
      after: approved,
      runs: { large: send('go', 50), small: send('go', 5), open: nothing },
      findings: [],
    },
    'a missing field is found behind many steps that returned nothing': {
      before: afterEmptySteps(withFee({}, () => 1)),
      after: afterEmptySteps(withFee({}, (fee) => fee.cents * 2)),
      findings: [/^error: .* because the code reads "cents", which the recorded value of step "fee" lacks$/],
    },
    'a condition is named that is no longer met after an earlier one and a step': {
      before: gathering(0),
      after: gathering(1),
      runs: { done: inTurn(go, wait(10), go), open: nothing },
      findings: [/would never meet condition "all"/],
    },
  });
});

describe('edited schemas', () => {
  const Euros = z.object({ cents: z.number().transform((euros) => euros * 100) });
  const tip = z.number().default(1);
  const early = { open: send('paid', { cents: 5 }) };
  const idle = afterGo(() => undefined);

  deploys({
    'a new default of a signal is added to what the earlier schema made of it': {
      before: { run: afterGo((_, __, payload) => payload.cents), signals: { go: Euros } },
      after: { run: afterGo((_, __, payload) => payload.cents + payload.tip), signals: { go: Euros.extend({ tip }) } },
      runs: { done: send('go', { cents: 5 }), open: nothing },
      findings: [/would change the result from 500 to 501$/],
    },
    'a new default of the input changes the result': {
      before: afterGo((_, input) => input.cents),
      after: { run: afterGo((_, input) => input.cents + input.tip), input: z.object({ cents: z.number(), tip }) },
      findings: [/would change the result from 5 to 6$/],
    },
    'a signal that waits in the inbox is checked against its new schema': {
      before: idle,
      after: { run: idle, signals: { go: z.any(), paid: z.string() } },
      runs: early,
      findings: [/signal "paid", which its schema now rejects/],
    },
    'a signal that waits in the inbox needs no schema': { before: idle, after: idle, runs: early, findings: [] },
    'an input that the schema rejects is not also taken for a renamed field': {
      before: idle,
      after: { run: idle, input: z.object({ amount: z.number(), rebate: z.number().optional() }) },
      runs: { open: nothing },
      findings: [/amount/],
    },
  });
});

test('harm is not certain if a function creates the classes, because they may lack their services', async () => {
  const fleet = await startFleet(configOf(afterGo(() => 1)), 1);
  for (const id of ['done', 'open']) await fleet.workflows.start('order', { id, input: {} });
  await inTurn(send('go', {}), wait(seconds(1)))(fleet, 'done');
  const after = configOf(afterGo(() => NaN));

  await expectFindings(fleet, after, [/^error: .* would later produce NaN/]);
  await expectFindings(fleet, { ...after, resolve: (Class) => new Class() }, [/^warning: .* may later produce NaN/]);
});

test('the runs from before a retired patch are not replayed, but later ones that never reached it are', async () => {
  const patching =
    (...names: string[]): Code =>
    async (flow) => {
      if (flow.id !== 'bypass') for (const name of names) flow.patched(name);
      await flow.signal('go');
    };
  const fleet = await startFleet(configOf({ run: patching('tax'), patches: { current: ['tax'] } }), 1);
  async function run(...names: string[]) {
    for (const id of names) {
      await fleet.workflows.start('order', { id, input: {} });
      await inTurn(wait(10), id === 'open' ? nothing : go, wait(10))(fleet, id);
    }
  }
  await run('old-1', 'old-2');
  await fleet.deploy(configOf({ run: patching('tax', 'tip'), patches: { current: ['tax', 'tip'] } }));
  await run('new', 'bypass', 'open');

  const { checked } = await expectFindings(
    fleet,
    configOf({ run: patching('tax'), patches: { current: ['tax'], retired: ['tip'] } }),
    [/^info: no unfinished run needs patch "tax"/],
  );

  expect(checked.completedRuns).toBe(2);
});
