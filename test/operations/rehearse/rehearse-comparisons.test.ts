// Which completed runs and outputs a rehearsal compares with the new code, and how sure it is of a harm.
import { hours, minutes, topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { describe } from 'vitest';
import { z } from 'zod';
import {
  child,
  configOf,
  deploys,
  go,
  inTurn,
  nothing,
  send,
  afterGo,
  wait,
  withFee,
  type Code,
  type Events,
} from './outlook-cases.js';

const unchanged = (release: Code | { readonly run: Code; readonly [option: string]: unknown }) => ({
  before: release,
  after: release,
  findings: [],
});

describe('outputs', () => {
  const fields = [{ name: 'cents', type: 'int' }];
  const ledger = topic('ledger', { codec: avroCodec<object>({ type: 'record', name: 'Entry', fields }) });
  const shipping = (input: number) => afterGo(async (flow) => (await flow.startChild(child, input)).result());
  const reuseChildId: Events = async (fleet) => {
    await fleet.advanceBy(100);
    await fleet.workflows.handle('ship', 'parcel').delete();
    await fleet.workflows.start('ship', { id: 'parcel', input: 'other' });
  };
  const paying = (result: number) => afterGo((flow) => flow.step('pay', () => 1).then(() => result));

  deploys({
    'a message with an Avro schema is compared': {
      before: afterGo((flow) => flow.publish(ledger, { cents: 5 })),
      after: afterGo((flow) => flow.publish(ledger, { cents: 6 })),
      findings: [/would change the message to "ledger" from {"cents":5} to {"cents":6}$/],
    },
    'the input of a child that is started and then awaited is compared once': {
      before: shipping(1),
      after: shipping(2),
      findings: [/would change the input of child "ship" from 1 to 2$/],
    },
    'the input of a child that has continued as new is not compared': unchanged(
      afterGo((flow) => flow.child('relay', 1)),
    ),
    "the input of another workflow with a child's id is not compared": {
      ...unchanged(afterGo((flow) => flow.child(child, 1, { id: 'parcel' }))),
      runs: { done: inTurn(go, reuseChildId), open: nothing },
    },
    'a fork does not count as a completed run': {
      before: paying(1),
      after: paying(2),
      runs: {
        done: inTurn(go, wait(10), (fleet, id) => fleet.workflows.fork('order', id, { id: 'copy', from: 'pay' })),
        open: nothing,
      },
      findings: [/in 1 of 1 completed run the new code would change the result from 1 to 2$/],
      examples: ['done'],
    },
  });
});

describe('the certainty of a harm', () => {
  const withFeeOfInput = afterGo((_, { fee }, { cents }) => fee * cents);
  const runs = { done: send('go', { cents: 5 }), open: nothing };
  const lacksFee = 'later produce NaN as the result, because the code reads "fee", which the stored input lacks$';

  deploys({
    'a field that the input may lack is a warning if a later signal matters too': {
      before: afterGo(() => 1),
      after: withFeeOfInput,
      runs,
      findings: [new RegExp(`^warning: .* may ${lacksFee}`)],
    },
    'a field that the new schema requires is an error': {
      before: afterGo(() => 1),
      after: { run: withFeeOfInput, input: z.object({ fee: z.number() }) },
      runs,
      findings: [new RegExp(`^error: .* would ${lacksFee}`), /the input, which its schema now rejects/],
    },
    'a whole result that the code uses as a number is named': {
      before: withFee({ cents: 5 }, (fee) => fee.cents),
      after: withFee(5, (fee) => fee * 2),
      findings: [/^error: .* because the code uses the recorded value of step "fee" as a number or string/],
    },
    'harm after a signal without a payload is an error': {
      before: afterGo(() => 1),
      after: afterGo(() => NaN),
      runs: { done: (fleet, id) => fleet.workflows.signal('order', id, 'go'), open: nothing },
      findings: [/^error: .* would later produce NaN as the result$/],
    },
    'harm that depends on a later signal is a warning': {
      before: afterGo(() => 1),
      after: afterGo((_flow, _input, { cents }) => (cents === 5 ? NaN : 1)),
      runs,
      findings: [/^warning: .* may later produce NaN as the result$/],
    },
    'harm after a signal that the new schema rejects is not predicted': {
      before: { run: afterGo(() => 1), signals: { go: z.any() } },
      after: { run: afterGo(() => NaN), signals: { go: z.string() } },
      findings: [/would reject signal "go" as it was last sent/],
    },
    'an error that the code throws after an added step is a warning': {
      before: afterGo(() => 1),
      after: afterGo((flow, { net }) => flow.step('added', () => 1).then(() => net.cents)),
      findings: [/later block: the workflow code threw/],
    },
  });
});

describe('branches', () => {
  const twoStages = (limit: number) =>
    afterGo(async (flow, _, cents) => {
      await flow.step(cents > 10 ? 'check fully' : 'check briefly', () => undefined);
      await flow.step(cents > limit ? 'review' : 'approve', () => undefined);
    });
  const deciding = (readsScore: boolean) =>
    afterGo(async (flow, _, cents) => {
      const { isRisky } = await flow.step('score', () => (readsScore ? { isRisky: cents > 10 } : {}));
      const decision = (readsScore ? isRisky : cents > 10) ? 'review' : 'approve';
      await flow.step(decision, () => undefined);
      return decision;
    });
  const runs = { small: send('go', 5), middle: send('go', 50), large: send('go', 500), open: nothing };

  deploys({
    'a step that only runs with another past have taken is an edit': {
      before: twoStages(10),
      after: twoStages(100),
      runs,
      findings: [],
    },
    'an outcome that follows from a new field of a later step is no change': {
      before: deciding(false),
      after: deciding(true),
      runs,
      findings: [],
    },
  });
});

describe('conditions and durations', () => {
  const gathering =
    (needed: number): Code =>
    async (flow) => {
      let count = await flow.step('count', () => 0);
      flow.onSignal('go', () => void (count += 1));
      const extra = await flow.signal('extra');
      await flow.condition('enough', () => count >= needed, { timeoutMs: hours(1) });
      return extra;
    };
  const gathered = { done: inTurn(send('extra'), wait(10), go), open: nothing };
  const patient =
    (timeoutMs: number): Code =>
    (flow) =>
      flow.signal('go', { timeoutMs }).then(() => undefined);
  const startWithTimeout: Events = async (fleet) => {
    await fleet.workflows.start('order', { id: 'slow', input: null, timeoutMs: hours(1) });
    await fleet.advanceBy(minutes(2));
    await go(fleet, 'slow');
  };

  deploys({
    'a condition that is still met is no change': { ...unchanged(gathering(1)), runs: gathered },
    'a condition that is no longer met is found after another wait': {
      before: gathering(1),
      after: gathering(2),
      runs: gathered,
      findings: [/would never meet condition "enough"/],
    },
    'a longer timeout names the latest run': {
      before: patient(minutes(1)),
      after: patient(minutes(10)),
      findings: [/would wait 10 min instead of 1 min/],
      examples: ['open'],
    },
    'a shorter timeout names the runs whose signal came later': {
      before: patient(minutes(3)),
      after: patient(minutes(1)),
      runs: { quick: go, slow: inTurn(wait(minutes(2)), go), open: nothing },
      findings: [/although it came later than that for 1 run$/],
      examples: ['slow'],
    },
    'a slow run with a timeout of its own says nothing about that of the workflow': {
      before: afterGo(() => 1),
      after: { run: afterGo(() => 1), timeoutMs: minutes(1) },
      runs: { open: startWithTimeout },
      findings: [],
    },
  });
});

describe('schemas', () => {
  const run = afterGo(() => undefined);
  const collecting: Code = (flow) => flow.collect('go', { maxItems: 1 }).then(() => flow.signal('end'));

  deploys({
    'a renamed field is named although another field has the same value': {
      before: run,
      after: { run, input: z.object({ cents: z.number(), rebate: z.number().optional() }) },
      input: { cents: 5, discount: 5 },
      findings: [/^error: .*would wait for a release that knows input field "discount"/],
    },
    'a batch is not checked against the schema of one signal': {
      ...unchanged({ run: collecting, signals: { go: z.boolean(), end: z.any() } }),
      runs: { open: go },
    },
  });
});

describe('a retired patch', () => {
  /** An order with the payload "free" never reaches the patch. */
  const pricing = (patches: { current?: string[]; retired?: string[] }, priceIfFree = 0, price = 200) => ({
    patches,
    run: afterGo((flow, _, payload: unknown) => {
      if (payload === 'free') return priceIfFree;
      return (patches.retired ?? (patches.current && flow.patched('price'))) ? price : 100;
    }),
  });
  const deployPatch: Events = (fleet) => fleet.deploy(configOf(pricing({ current: ['price'] })));
  const runs = { old: inTurn(go, wait(10), deployPatch), patched: go, free: send('go', 'free'), open: nothing };
  const retired = { retired: ['price'] };

  deploys({
    'a run from before a retired patch is not compared': {
      before: pricing({}),
      after: pricing(retired),
      runs,
      findings: [],
    },
    'a run that took a retired patch is compared': {
      before: pricing({}),
      after: pricing(retired, 0, 300),
      runs,
      findings: [/in 1 of 2 completed runs the new code would change the result from 200 to 300$/],
    },
    'a later run that never reached a retired patch is compared': {
      before: pricing({}),
      after: pricing(retired, 1),
      runs,
      findings: [/in 1 of 2 completed runs the new code would change the result from 0 to 1$/],
    },
  });
});
