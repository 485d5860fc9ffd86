// What a rehearsal predicts for the runs that wait, from the runs that have completed. Each case lists all its findings.
import { hours, minutes, poison, topic } from 'pulsework';
import { signalOn } from 'pulsework/workflow';
import { describe } from 'vitest';
import { z } from 'zod';
import {
  child,
  deploys,
  go,
  inTurn,
  nothing,
  receipts,
  send,
  afterGo,
  wait,
  withFee,
  type Code,
  type Events,
  type Loose,
} from './outlook-cases.js';

describe('harm', () => {
  const Receipt = z.object({ cents: z.number() });
  const checked = topic('receipts', { payload: Receipt });
  const compacted = topic('receipts', { payload: Receipt, tombstones: true });
  const returnsNaN = /^error: 1 run of .* would later produce NaN as the result/;
  const mayReturnNaN = /^warning: 1 run of .* may later produce NaN as the result$/;

  deploys({
    'a result that fails its schema is an error': {
      before: afterGo(() => ({ cents: 5 })),
      after: { run: afterGo(() => ({ cents: '5' })), result: Receipt },
      runs: { done: send('go', {}), open: nothing },
      findings: [/^error: 1 run of .* would later fail the schema of the result: .*cents/],
    },
    'a message that fails the schema of its topic is an error': {
      before: afterGo((flow) => flow.publish(checked, { cents: 5 })),
      after: afterGo((flow) => flow.publish(checked, { cents: '5' } as never)),
      runs: { done: send('go', {}), open: nothing },
      findings: [/^error: 1 run of .* would later fail the schema of the message to "receipts"/],
    },
    'a tombstone needs no schema': {
      before: afterGo((flow) => flow.publish(compacted, null, { key: 'a' })),
      after: afterGo((flow) => flow.publish(compacted, null, { key: 'a' })),
      findings: [],
    },
    'an invalid input for the next run blocks': {
      before: afterGo(() => 1),
      after: afterGo((flow, { fee }) => flow.continueAsNew({ cents: fee * 2 })),
      findings: [
        /later block: the input of continueAsNew.* because the code reads "fee", which the stored input lacks$/,
      ],
    },
    'the input of a child is checked': {
      before: afterGo((flow, { cents }) => flow.child(child, `${cents} cents`)),
      after: afterGo((flow, { fee }) => flow.child(child, `${fee} cents`)),
      findings: [/later produce a string that contains "undefined" as the input of child "ship"/],
    },
    'an empty result of a step is only a suspect': {
      before: withFee(undefined, () => 1),
      after: withFee(5, (fee) => fee * 2),
      findings: [
        /^warning: .* may later produce NaN as the result, because the recorded value of step "fee" is empty$/,
      ],
    },
    'an object that the code uses as a number is named': {
      before: withFee({ net: { cents: 5 } }, (fee) => fee.net.cents),
      after: withFee({ net: 5 }, (fee) => fee.net * 2),
      findings: [/^error: .* because the code uses "net" of the recorded value of step "fee" as a number or string/],
    },
    'the field that causes the harm is named, and not a harmless one beside it': {
      before: withFee({}, () => 1),
      after: withFee({}, (fee) => (fee.rebate ?? 0) + fee.cents),
      findings: [
        /^error: .* because the code reads "cents", which the recorded value of step "fee" lacks$/,
        /"rebate"/,
      ],
    },
    'the first of two missing fields is named': {
      before: withFee({}, () => 1),
      after: withFee({}, (fee) => fee.net + fee.tax),
      findings: [/^error: .* because the code reads "net"/, /^warning: .* differently because the code reads "tax"/],
    },
    'a stored field is named although a later step lacks a field too': {
      before: withFee({}, async (_, flow) => flow.step('tax', () => ({})).then(() => 1)),
      after: withFee({}, async (fee, flow) => fee.net + (await flow.step('tax', () => ({ cents: 1 }))).cents),
      findings: [/^error: .* because the code reads "net", which the recorded value of step "fee" lacks$/],
    },
    'a field that only a later step lacks is no harm': {
      before: afterGo((flow) => flow.step('tax', () => ({})).then(() => 1)),
      after: afterGo(async (flow) => (await flow.step('tax', () => ({ cents: 1 }))).cents * 2),
      findings: [],
    },
    'harm that needs no later value is an error': {
      before: afterGo((flow) => flow.sleep('gap', 1).then(() => 1)),
      after: afterGo((flow) => flow.sleep('gap', 1).then(() => NaN)),
      runs: { done: send('go', {}), open: nothing },
      findings: [returnsNaN],
    },
    'harm after a signal that timed out is an error': {
      before: (flow) => flow.signal('go', { timeoutMs: minutes(1), payload: z.string() }).then(() => 1),
      after: (flow) => flow.signal('go', { timeoutMs: minutes(1), payload: z.string() }).then(() => NaN),
      runs: { done: wait(minutes(2)), open: nothing },
      findings: [returnsNaN],
    },
    'harm after a child that returned nothing is a warning': {
      before: afterGo((flow) => flow.child(child, null).then(() => 1)),
      after: afterGo((flow) => flow.child(child, null).then(() => NaN)),
      runs: { done: send('go', {}), open: nothing },
      findings: [mayReturnNaN],
    },
    'harm after a step that failed is a warning': {
      before: afterGo((flow) => flow.step('pay', () => poison('declined')).catch(() => 1)),
      after: afterGo((flow) => flow.step('pay', () => poison('declined')).catch(() => NaN)),
      runs: { done: send('go', {}), open: nothing },
      findings: [mayReturnNaN],
    },
    'harm after an added step is a warning': {
      before: afterGo(() => 1),
      after: afterGo((flow) => flow.step('added', () => 1).then(() => NaN)),
      runs: { done: send('go', {}), open: nothing },
      findings: [mayReturnNaN],
    },
    'what the code does with the result of an added step does not count': {
      before: afterGo(() => 'paid'),
      after: afterGo(async (flow) => {
        const { tax } = await flow.step('added', () => ({ tax: 1 }));
        await flow.publish(receipts, tax > 0 ? NaN : 1);
        return 'refused';
      }),
      findings: [],
    },
    'a timer of NaN after an added step blocks': {
      before: afterGo(() => 1),
      after: afterGo(async (flow, { delayMs }) => {
        await flow.step('added', () => 1);
        await flow.sleep('gap', delayMs * 2);
      }),
      findings: [/later block: .*NaN/],
    },
    'a new endless loop ends the projection': {
      before: afterGo(() => 1),
      after: afterGo(async (flow) => {
        for (;;) await flow.sleep('poll', minutes(1));
      }),
      findings: [],
    },
    'a message that the waiting run has already sent is no future harm': {
      before: (flow) => flow.publish(receipts, 1).then(() => flow.signal('go')),
      after: (flow) => flow.publish(receipts, NaN).then(() => flow.signal('go')),
      findings: [],
    },
    'a run without a completed run is continued as far as possible': {
      before: afterGo(() => 1),
      after: afterGo((_, { fee }) => fee * 2),
      runs: { open: nothing },
      findings: [mayReturnNaN],
    },
    'a run without a completed run is not continued past the deadline of its scope or a condition': {
      before: afterGo(() => 1),
      after: afterGo(async (flow) => {
        await flow.scope('patience', () => flow.condition('paid', () => false), { timeoutMs: 5 }).catch(() => 0);
        return NaN;
      }),
      runs: { open: nothing },
      findings: [],
    },
    'an invalid flow call after the wait is an error': {
      before: afterGo(() => 1),
      after: afterGo((flow) => flow.step('pay', () => 1, { timeoutMs: -1 })),
      runs: { done: send('go', {}), open: nothing },
      findings: [/^error: .* would later block/],
    },
    'the count is a lower bound if only a sample of the runs was examined': {
      before: afterGo(() => 1),
      after: afterGo((_, { fee }) => fee * 2),
      runs: { done: go, ...Object.fromEntries(Array.from({ length: 11 }, (_, index) => [`open-${index}`, nothing])) },
      findings: [/at least 10 runs of .* later produce NaN/],
    },
  });
});

describe('handlers of signals and updates', () => {
  const adding =
    (read: (payload: Loose) => number, finish = (total: number): unknown => total): Code =>
    async (flow) => {
      let total = 0;
      flow.onSignal('add', (payload) => void (total += read(payload as Loose)));
      flow.onUpdate('put', (payload) => void (total += read(payload as Loose)));
      await flow.signal('go');
      return finish(total);
    };
  const update: Events = (fleet, id) => fleet.workflows.update('order', id, 'put', { cents: 5 });
  const add = send('add', { cents: 5 });
  const schemas = (input: z.ZodType) => ({ signals: { add: input, go: z.any() }, updates: { put: { input } } });
  const before = { run: adding(({ cents }) => cents), ...schemas(z.any()) };
  const withTip = {
    run: adding(({ cents, tip }) => cents + tip),
    ...schemas(z.object({ cents: z.number(), tip: z.number().default(1) })),
  };
  const strict = { run: adding(({ cents }) => cents), ...schemas(z.object({ cents: z.string() })) };

  deploys({
    'harm that follows a handled signal is a warning': {
      before,
      after: { ...before, run: adding(({ fee }) => fee * 2) },
      runs: { done: inTurn(add, send('go', {})), open: nothing },
      findings: [/^warning: 1 run of .* may later produce NaN as the result$/],
    },
    'harm that follows an update is a warning': {
      before,
      after: { ...before, run: adding(({ fee }) => fee * 2) },
      runs: { done: inTurn(update, send('go', {})), open: nothing },
      findings: [/^warning: 1 run of .* may later produce NaN as the result$/],
    },
    'a run that has received a signal is not given it again': {
      before,
      after: {
        ...before,
        run: adding(
          ({ cents }) => cents,
          (total) => (total === 5 ? NaN : total),
        ),
      },
      runs: { done: inTurn(add, go), open: add },
      findings: [/^warning: 1 run of .* may later produce NaN as the result$/],
    },
    'a new default of a signal changes the result of the runs that are yet to receive it': {
      before,
      after: withTip,
      runs: { done: inTurn(add, go), open: nothing },
      findings: [/would change the result from 5 to 6$/],
    },
    'a new default of an update does so too': {
      before,
      after: withTip,
      runs: { done: inTurn(update, go), open: nothing },
      findings: [/would change the result from 5 to 6$/],
    },
    'a schema that rejects the latest update is named': {
      before,
      after: strict,
      runs: { done: inTurn(update, go), open: nothing },
      findings: [/^warning: 1 run of .* would reject update "put" as it was last sent/],
    },
    'a removed handler receives nothing': {
      before,
      after: { ...before, run: afterGo(() => 5) },
      runs: { done: inTurn(add, go), open: nothing },
      findings: [],
    },
  });
});

describe('changes', () => {
  const changes = (text: string) => new RegExp(`^warning: .* in 1 of 1 completed run the new code would ${text}$`);
  const stepThen = (name: string, result: unknown) => afterGo((flow) => flow.step(name, () => 1).then(() => result));
  const signals =
    (...names: string[]): Code =>
    async (flow) => {
      for (const name of names) await flow.signal(name);
    };
  const triggerOf = (signal: string) => ({ triggers: [signalOn(topic('events'), { signal, id: () => 'open' })] });
  const renamedSignal = { before: signals('go', 'paid'), runs: { done: inTurn(go, send('paid')), open: nothing } };
  const renamedSignalFinding = changes(
    'wait for signal "settled" instead of signal "paid", so the senders must change too',
  );
  const shipping = (...inputs: number[]) =>
    afterGo(async (flow) => {
      for (const input of inputs) await flow.child(child, input);
    });

  deploys({
    'a changed message is named, and so is its key': {
      before: afterGo((flow) => flow.publish(receipts, { cents: 5 }, { key: 'a' })),
      after: afterGo((flow) => flow.publish(receipts, { cents: 6 }, { key: 'b' })),
      findings: [
        changes('change the message to "receipts" from {"cents":5} to {"cents":6}'),
        changes('change the key of the message to "receipts" from "a" to "b"'),
      ],
    },
    'a message that gains a key is no change': {
      before: afterGo((flow) => flow.publish(receipts, 5)),
      after: afterGo((flow) => flow.publish(receipts, 5, { key: 'b' })),
      findings: [],
    },
    'a changed message that the waiting run has already sent is no change': {
      before: (flow) => flow.publish(receipts, 1).then(() => flow.signal('go')),
      after: (flow) => flow.publish(receipts, 2).then(() => flow.signal('go')),
      findings: [],
    },
    'the inputs of the first five children are compared': {
      before: shipping(1, 2, 3, 4, 5, 6),
      after: shipping(1, 2, 3, 4, 50, 6),
      findings: [changes('change the input of child "ship" from 5 to 50')],
    },
    'a removed message is named': {
      before: afterGo((flow) => flow.publish(receipts, 5)),
      after: afterGo(() => undefined),
      findings: [changes('no longer publish .*receipts.*')],
    },
    'another outcome after a renamed step is named': {
      before: stepThen('pay', { state: 'paid', isSent: true }),
      after: stepThen('charge', { state: 'refused', isSent: false }),
      findings: [
        changes('change the result from {"state":"paid"} to {"state":"refused"}'),
        changes('change the result from {"isSent":true} to {"isSent":false}'),
      ],
    },
    'ids and numbers may change after a renamed step': {
      before: stepThen('pay', { id: 'r-1', cents: 5, from: 'paid', to: 'r-1', list: ['paid'] }),
      after: stepThen('charge', { id: 'r-2', cents: 6, from: 'r-2', to: 'paid', list: 'paid' }),
      findings: [],
    },
    'an outcome that depends on the result of a renamed step is no change': {
      before: afterGo(async (flow) => ((await flow.step('pay', () => 'ok')) === 'ok' ? 'paid' : 'refused')),
      after: afterGo(async (flow) => ((await flow.step('charge', () => 'ok')) === 'ok' ? 'paid' : 'refused')),
      findings: [],
    },
    'a renamed signal is named': {
      ...renamedSignal,
      after: { run: signals('go', 'settled'), ...triggerOf('other') },
      findings: [renamedSignalFinding],
    },
    'a renamed signal is no change if a trigger sends it': {
      ...renamedSignal,
      after: { run: signals('go', 'settled'), ...triggerOf('settled') },
      findings: [],
    },
    'an added signal is no rename': { ...renamedSignal, after: signals('go', 'checked', 'paid'), findings: [] },
    'a step in place of a signal is no rename': {
      ...renamedSignal,
      after: stepThen('settled', undefined),
      findings: [],
    },
    'a batch in place of a signal is no rename': {
      ...renamedSignal,
      after: afterGo((flow) => flow.collect('settled', { maxItems: 1 }).then(() => undefined)),
      findings: [],
    },
  });

  const routing = (limit: number) =>
    afterGo((flow, _, cents) => flow.step(cents > limit ? 'review' : 'approve', () => undefined));
  const amounts = { small: send('go', 5), middle: send('go', 50), large: send('go', 500), open: nothing };
  deploys({
    'a branch that another run took is named': {
      before: routing(10),
      after: routing(100),
      runs: amounts,
      findings: [/in 1 of 3 completed runs the new code would go on to step "approve" instead of step "review"$/],
    },
    'a branch that ends the run is named': {
      before: afterGo((flow, _, cents) => (cents > 10 ? flow.step('review', () => undefined) : undefined)),
      after: afterGo((flow, _, cents) => (cents > 100 ? flow.step('review', () => undefined) : undefined)),
      runs: { middle: send('go', 50), small: send('go', 5), large: send('go', 500), open: nothing },
      findings: [/in 1 of 3 completed runs the new code would end instead of step "review"$/],
    },
    'a new branch is an edit': {
      before: routing(10),
      after: afterGo((flow, _, cents) => flow.step(cents > 10 ? 'audit' : 'approve', () => undefined)),
      runs: amounts,
      findings: [],
    },
    'a branch that depends on a field of a later step is no change': {
      before: afterGo(async (flow, _, cents) => {
        await flow.step('score', () => ({}));
        await flow.step(cents > 10 ? 'review' : 'approve', () => undefined);
      }),
      after: afterGo(async (flow, _, cents) => {
        const { isRisky } = await flow.step('score', () => ({ isRisky: cents > 10 }));
        await flow.step(isRisky ? 'review' : 'approve', () => undefined);
      }),
      runs: amounts,
      findings: [],
    },
  });
});

describe('conditions', () => {
  const gathering =
    (needed: number, timeoutMs?: number): Code =>
    async (flow) => {
      let count = 0;
      flow.onSignal('go', () => void (count += 1));
      await flow.sleep('opening', 1);
      await flow.condition('enough', () => count >= needed, { timeoutMs });
    };

  deploys({
    'a condition that the same signals no longer meet is named': {
      before: gathering(1, hours(1)),
      after: gathering(2, hours(1)),
      findings: [/would never meet condition "enough"/],
    },
    'a condition that timed out need not be met': {
      before: gathering(2, minutes(1)),
      after: gathering(3, minutes(1)),
      runs: { done: inTurn(go, wait(minutes(2))), open: nothing },
      findings: [],
    },
  });
});

describe('durations', () => {
  const patient =
    (timeoutMs?: number): Code =>
    (flow) =>
      flow.signal('go', { timeoutMs }).then(() => undefined);
  const forgiving: Code = (flow) => flow.signal('go').catch(() => flow.step('tidy', () => undefined));
  const slow = inTurn(wait(minutes(2)), go);

  deploys({
    'a timeout that is ten times as long is named': {
      before: patient(minutes(1)),
      after: patient(minutes(10)),
      findings: [/would wait 10 ?m\w* instead of 1 ?m\w* for signal "go"$/],
    },
    'a timeout that is nine times as long is tuning': {
      before: patient(minutes(1)),
      after: patient(minutes(9)),
      findings: [],
    },
    'a removed timeout is no changed one': { before: patient(minutes(1)), after: patient(), findings: [] },
    'an added timeout is no changed one': { before: patient(), after: patient(minutes(1)), findings: [] },
    'a shorter timeout is named if a signal came later': {
      before: patient(minutes(3)),
      after: patient(minutes(1)),
      runs: { done: slow, open: nothing },
      findings: [/for signal "go", although it came later than that for 1 run$/],
    },
    'a shorter timeout is tuning if the signal never came': {
      before: patient(minutes(2)),
      after: patient(minutes(1)),
      runs: { done: wait(minutes(3)), open: nothing },
      findings: [],
    },
    'a workflow timeout is named if a completed run took longer': {
      before: patient(),
      after: { run: patient(), timeoutMs: minutes(1) },
      runs: { quick: go, done: slow, open: nothing },
      findings: [/would time out after 1 ?m\w*, but 1 of 2 completed runs took longer/],
    },
    'a workflow timeout is not named if the slow run was cancelled': {
      before: forgiving,
      after: { run: forgiving, timeoutMs: minutes(1) },
      runs: { done: inTurn(wait(minutes(2)), (fleet, id) => fleet.workflows.cancel('order', id)), open: nothing },
      findings: [],
    },
  });
});

describe('schemas', () => {
  const run = afterGo(() => undefined);
  const Lines = (line: z.ZodRawShape) => z.object({ lines: z.array(z.object(line)) });
  const tax = z.number().default(19);
  const tip = z.number().default(0);
  const defaults = { before: { run, input: Lines({ tip, tax }) }, input: { lines: [{}] } };

  deploys({
    'a changed default is named, and not the unchanged one beside it': {
      ...defaults,
      after: { run, input: Lines({ tip, tax: z.number().default(7) }) },
      findings: [/would change a default of the input from {"lines":\[{"tax":19}\]} to {"lines":\[{"tax":7}\]}/],
    },
    'a dropped default is no change': { ...defaults, after: { run, input: Lines({ tip }) }, findings: [] },
    'a default that became a required field is still there for the stored runs': {
      ...defaults,
      after: { run, input: Lines({ tip, tax: z.number() }) },
      findings: [],
    },
    'a default of another type than the new schema needs is named': {
      ...defaults,
      after: { run, input: Lines({ tip, tax: z.string() }) },
      findings: [/the input, which its schema now rejects/],
    },
    'a schema that rejects a signal is not named if the waiting run has already received that signal': {
      before: { run: afterGo((flow) => flow.signal('end')), signals: { go: z.any(), end: z.any() } },
      after: { run: afterGo((flow) => flow.signal('end')), signals: { go: z.string(), end: z.any() } },
      runs: { done: inTurn(go, send('end')), open: send('go', 'yes') },
      findings: [],
    },
    'a schema that rejects a signal is not named if a trigger now sends that signal': {
      before: { run, signals: { go: z.any() } },
      after: {
        run,
        signals: { go: z.string() },
        triggers: [signalOn(topic<string>('events'), { signal: 'go', id: () => 'open' })],
      },
      findings: [],
    },
  });

  const reading =
    (name: string): Code =>
    async (flow) => {
      const fee = await flow.step('fee', (): unknown => ({ lines: flow.id === 'open' ? [{ cents: 1 }] : [{}] }));
      await flow.signal('go');
      return (fee as Loose).lines[0][name] ?? name;
    };
  deploys({
    'a field that a waiting run has is no suspect for a change': {
      before: reading('other'),
      after: reading('cents'),
      findings: [/would change the result/],
    },
    'a field that no waiting run has is a suspect for a change': {
      before: reading('other'),
      after: reading('fee'),
      findings: [/would change the result/, /because the code reads "lines.\[\].fee"/],
    },
  });
});
