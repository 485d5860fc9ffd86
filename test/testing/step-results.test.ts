// The `stepResults` option of the test kits.
import { deepStrictEqual } from 'node:assert';
import { randomUUID } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { days, minutes, topic } from 'pulsework';
import { testFleet, testRuntime, testWorkflow, type TestWorkflowOptions } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { z } from 'zod';
import { findDifferences, toRecorded } from '../../src/testing/step-results/recorded-value.js';

type Code = (flow: ExtendedFlow) => Promise<unknown>;

let file: string;

beforeEach(() => {
  file = join(mkdtempSync(join(tmpdir(), 'pulsework-results-')), 'results.json');
  vi.stubEnv('CI', '');
});

afterEach(() => {
  rmSync(join(file, '..'), { recursive: true });
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
});

const workflowOf = (run: Code, version = 1, name = 'claim') =>
  defineWorkflow({ name, version, input: z.number(), run });

async function runTest(code: Code, { version = 1, input = 1, id = 'c-1', child = 0, ...options }: Options = {}) {
  const claim = workflowOf(code, version);
  const review = workflowOf(async () => ({ score: child }), 1, 'review');
  await using kit = await testWorkflow([claim, review], { stepResults: file, strict: true, ...options });
  await kit.start(claim, { id, input });
  return await kit.result(claim, id);
}

type Options = TestWorkflowOptions & { version?: number; input?: number; id?: string; child?: number };

/** Code that reads a result only inside a later step. */
const reading =
  <T>(value: T, read: (result: T) => unknown = (result) => result): Code =>
  async (flow) => {
    const result = await flow.step('load', () => value);
    await flow.step('use', () => void read(result));
  };

type Fields = Record<'contact' | 'rebate', unknown> & { rows: { n: number }[]; tags: Set<string> };

const saved = () => readFileSync(file, 'utf8');

describe('a changed result', () => {
  test('fails with both values and the ways forward, and passes once it is accepted', async () => {
    await runTest(reading(1200));
    const before = saved();
    const changed = reading({ cents: 1200 });

    await expect(runTest(changed)).rejects.toThrow(
      /step load: the result was 1200, and is now {"cents":1200}\nWaiting runs hold the old value.*new version.*PULSEWORK_ACCEPT_STEP_RESULTS=1 npm test/s,
    );
    expect(saved()).toBe(before);

    vi.stubEnv('PULSEWORK_ACCEPT_STEP_RESULTS', '1');
    await runTest(changed);
    vi.stubEnv('PULSEWORK_ACCEPT_STEP_RESULTS', '');
    await runTest(changed);
    expect(saved()).toContain('"cents": 1200');
  });

  test.each<[string, unknown, unknown, (result: Fields) => unknown, string]>([
    ['renamed field', { email: 'a' }, { contact: 'a' }, (r) => r.contact, 'contact was undefined, and is now "a"'],
    ['removed field', { rebate: 5 }, {}, (r) => r.rebate, 'rebate was 5, and is now undefined'],
    [
      'nested value',
      { rows: [{ n: 3 }] },
      { rows: [{ n: 300 }] },
      (r) => r.rows[0]?.n,
      'rows.0.n was 3, and is now 300',
    ],
    ['longer list', { rows: [1] }, { rows: [1, 2] }, (r) => r.rows.length, 'rows was [1], and is now [1,2]'],
    ['set', { tags: new Set(['a']) }, { tags: new Set(['A']) }, (r) => r.tags.has('A'), 'tags was'],
    ['copied field', { tier: 'gold' }, { tier: 'GOLD' }, (r) => ({ ...r }), 'tier was "gold", and is now "GOLD"'],
  ])('fails only if the code reads the %s', async (_, before, after, read, message) => {
    await runTest(reading(before));
    const recorded = saved();

    await runTest(reading(after));
    await expect(runTest(reading(after as Fields, read))).rejects.toThrow(message);
    expect(saved()).toBe(recorded);
  });

  test('can still be cloned, spread, compared and changed', async () => {
    await runTest(reading({ fee: 1, gone: 1, rows: [1] }));
    const value = { fee: 2, rows: [2] };
    let copies: unknown[] = [];
    const copy = (result: typeof value) => {
      deepStrictEqual(result, value);
      copies = [structuredClone(result), { ...result }, Object.assign(result, { fee: 3 }).fee];
    };

    await expect(runTest(reading(value, copy))).rejects.toThrow('fee was 1, and is now 2');
    expect(copies).toStrictEqual([value, value, 3]);
  });

  const failing = (flow: ExtendedFlow) => Promise.reject(flow.failure('stop'));
  const undo = (result: { n: number }) => void String(result.n);
  test.each<[string, (n: number) => Code]>([
    ['step load #2', (n) => async (flow) => (await flow.step('load', () => 1)) + (await flow.step('load', () => n))],
    ['map load [1]', (n) => async (flow) => (await flow.map('load', [1, 2], (item) => Math.min(item, n)))[1]],
    ['step load: n', (n) => (flow) => flow.step('load', () => ({ n }), { compensate: undo }).then(() => failing(flow))],
    [
      'undo map load',
      (n) => (flow) => flow.map('load', [1], () => ({ n }), { compensate: { run: undo } }).then(() => failing(flow)),
    ],
    ['child review', () => (flow) => flow.child('review', 1)],
    ['result of review', () => async (flow) => (await flow.startChild('review', 1)).result()],
  ])('is found in %s', async (label, code) => {
    const failureOf = (n: number) => runTest(code(n), { child: n }).then(() => '', String);

    expect(await failureOf(1)).not.toContain('differs');
    expect(await failureOf(1)).not.toContain('differs');
    expect(await failureOf(2)).toContain(label);
  });

  test('suggests naming the test only if it has no name', async () => {
    const failureOf = async (options: Options) => {
      await runTest(reading(1), options);
      return runTest(reading(2), options).then(() => '', String);
    };

    expect(await failureOf({})).toMatch(/use "stepResults: { file, test }"\.$/);
    expect(await failureOf({ stepResults: { file, test: 'pays' } })).toMatch(/"<any number>"\.$/);
  });

  test('is found in the input of a remote compensation', async () => {
    const compensate = { topic: topic('refunds'), input: (result: { n: number }) => result.n, timeoutMs: 1_000 };
    const failureOf = (n: number) =>
      runTest((flow) => flow.step('load', () => ({ n }), { compensate }).then(() => failing(flow))).catch(String);

    expect(await failureOf(1)).not.toContain('differs');
    expect(await failureOf(2)).toContain('step load: n was 1, and is now 2');
  });

  test('fails testRuntime and testFleet too', async () => {
    const releaseOf = (fee: number) => ({
      workflows: { store: memoryWorkflowStore(), definitions: [workflowOf(reading(fee))] },
    });
    await runTest(reading(30));
    await using runtime = await testRuntime({ ...releaseOf(50), stepResults: file });
    await using fleet = await testFleet(releaseOf(50), { workers: 1, stepResults: file });

    for (const kit of [runtime, fleet]) {
      const running = kit.workflows.start('claim', { id: 'c-1', input: 1 }).then(() => kit.advanceBy(minutes(1)));
      await expect(running).rejects.toThrow('was 30, and is now 50');
    }
  });
});

describe('a field that vanishes', () => {
  const compensate = () => {};
  const charging =
    (result: unknown, options: object = { compensate }): Code =>
    async (flow) => {
      await flow.step('charge', () => result, options);
    };
  const mapping =
    (result: unknown): Code =>
    async (flow) => {
      await flow.map('charge', ['a'], () => result, { compensate });
    };

  async function warningsOf(code: Code) {
    const warn = vi.spyOn(process, 'emitWarning').mockReturnValue();
    warn.mockClear();
    await runTest(code);
    return warn.mock.calls.map(([message]) => String(message));
  }

  test.each([
    { name: 'a renamed field', code: charging, after: { paid: { id: 'p' } }, text: 'payment was {"id":"p"}' },
    { name: 'an object that became a string', code: charging, after: { payment: 'p' }, text: 'and is now "p"' },
    { name: 'a field that became null', code: charging, after: { payment: { id: null } }, text: 'and is now null' },
    { name: 'a field of an item of a map', code: mapping, after: { payment: {} }, text: '[0]: payment.id was "p"' },
  ])('$name causes one warning and no failure, if the step has a compensation', async ({ code, after, text }) => {
    await runTest(code({ payment: { id: 'p' } }));

    expect(await warningsOf(code(after))).toEqual([expect.stringContaining(text)]);
  });

  test('the warning ends once the change is accepted', async () => {
    await runTest(charging({ paymentId: 'p' }));
    vi.stubEnv('PULSEWORK_ACCEPT_STEP_RESULTS', '1');
    await runTest(charging({ id: 'p' }));
    vi.stubEnv('PULSEWORK_ACCEPT_STEP_RESULTS', '');

    expect(await warningsOf(charging({ id: 'p' }))).toEqual([]);
  });

  test('a step without a compensation, an added field and a changed value cause no warning', async () => {
    await runTest(charging({ paymentId: 'p' }));

    expect(await warningsOf(charging({}, {}))).toEqual([]);
    expect(await warningsOf(charging({ paymentId: 'q', fee: 1 }))).toEqual([]);
    expect(await warningsOf(charging({ paymentId: 'p', coupon: null }))).toEqual([]);
  });

  test('a test that runs the compensation still passes if the compensation does not read the field', async () => {
    const refunded: string[] = [];
    const refunding =
      (result: { paymentId: string; debug?: string }): Code =>
      async (flow) => {
        await flow.step('charge', () => result, { compensate: ({ paymentId }) => void refunded.push(paymentId) });
        throw flow.failure('sold out');
      };
    vi.spyOn(process, 'emitWarning').mockReturnValue();

    await expect(runTest(refunding({ paymentId: 'p', debug: 'raw' }))).rejects.toThrow(/sold out$/);
    await expect(runTest(refunding({ paymentId: 'p' }))).rejects.toThrow(/sold out$/);
    expect(refunded).toEqual(['p', 'p']);
  });
});

describe('the file', () => {
  test('gains a new step, input, test or version without a failure, in a fixed order', async () => {
    await runTest(reading(3), { version: 2, stepResults: { file, test: 'pays' } });
    await runTest(reading(2), { stepResults: { file, test: 'refers' } });
    await runTest((flow) => flow.step('load', () => 1), { stepResults: { file, test: 'pays' } });
    await runTest(reading(1), { stepResults: { file, test: 'pays' } });

    expect(Object.entries(JSON.parse(saved()) as object)).toEqual([
      ['claim version 1, id c-1, test: pays', { 'step load': 1, 'step use': '<undefined>' }],
      ['claim version 1, id c-1, test: refers', { 'step load': 2, 'step use': '<undefined>' }],
      ['claim version 2, id c-1, test: pays', { 'step load': 3, 'step use': '<undefined>' }],
    ]);
    for (const input of [4, 5]) await runTest(reading(input), { input });
  });

  test('stays the same if ids and times differ in each run, but their types count', async () => {
    const varying = (atMs: number) => ({ id: randomUUID(), atMs, at: new Date(atMs), byId: { [randomUUID()]: 1 } });
    await runTest(reading(varying(Date.now()), structuredClone), { id: randomUUID() });
    const before = saved();

    await runTest(reading(varying(Date.now() + days(1)), structuredClone), { id: randomUUID() });
    const inSeconds = reading({ atMs: Math.floor(Date.now() / 1000) }, ({ atMs }) => atMs);

    expect(saved()).toBe(before);
    await expect(runTest(inSeconds, { id: randomUUID() })).rejects.toThrow('atMs was "<time in milliseconds>"');
  });

  test('keeps the results of each run of a workflow that continues as new', async () => {
    await runTest(async (flow) => ((await flow.step('load', () => flow.run)) === 1 ? flow.continueAsNew(1) : null), {
      stepResults: { file, test: 'loops' },
    });

    expect(JSON.parse(saved())).toEqual({
      'claim version 1, id c-1, test: loops': { 'step load': 1 },
      'claim version 1, id c-1, run 2, test: loops': { 'step load': 2 },
    });
  });

  test('numbers the results of workflows whose ids are random', async () => {
    const results = ['first', 'second'];
    const claim = workflowOf((flow) => flow.step('load', () => results.shift()));
    await using kit = await testWorkflow(claim, { stepResults: file });
    for (const id of [randomUUID(), randomUUID()]) {
      await kit.start(claim, { id, input: 1 });
      await kit.result(claim, id);
    }

    expect(Object.values(JSON.parse(saved()) as object)).toEqual([{ 'step load': 'first', 'step load (2)': 'second' }]);
  });

  test('is not created for a config without workflows', async () => {
    await (await testRuntime({ handlers: [], stepResults: file })).close();

    expect(existsSync(file)).toBe(false);
  });

  test('is compared but never written if CI is set', async () => {
    const warn = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
    vi.stubEnv('CI', 'true');
    await runTest(reading(1));
    expect(existsSync(file)).toBe(false);
    expect(warn.mock.calls[0]?.[0]).toContain('lacks results of claim version 1');

    vi.stubEnv('CI', '');
    await runTest(reading(1));
    vi.stubEnv('CI', 'true').stubEnv('PULSEWORK_ACCEPT_STEP_RESULTS', '1');
    await expect(runTest(reading(2))).rejects.toThrow('was 1, and is now 2');
    expect(saved()).toContain('"step load": 1');
  });

  test('keeps the results of tests that run at the same time', async () => {
    await Promise.all(['a', 'b', 'c'].map((id) => runTest(reading(id), { id })));

    expect(Object.keys(JSON.parse(saved()) as object)).toHaveLength(3);
  });

  test('is left alone if it has a merge conflict', async () => {
    writeFileSync(file, '<<<<<<< HEAD');

    await expect(runTest(reading(1))).rejects.toThrow(`cannot read the step results in ${file}`);
    expect(saved()).toBe('<<<<<<< HEAD');
  });

  test.each([
    ['a boolean', true],
    ['an empty string', ''],
    ['an empty test name', { file: 'results.json', test: '' }],
  ])('must be named by a path, and not by %s', async (_, given) => {
    const stepResults = given as never;

    for (const start of [testWorkflow([], { stepResults }), testRuntime({ handlers: [], stepResults })]) {
      await expect(start).rejects.toThrow('"stepResults" must be a file path, or { file, test }');
    }
  });
});

describe('placeholders', () => {
  const nowMs = Date.UTC(2030, 5, 1);

  test.each(['pay_k3j9x0qz1mf', '9f86d081884c7d65', 'V1StGXR8_Z5jdHi6B-myT', `re-${nowMs}`, 'due 2030-07-01'])(
    '%s is compared by its type',
    (text) => expect(toRecorded(text, nowMs)).toBe('<any string>'),
  );

  test.each(['parcel-A-1', 'INV20240001', 'PAYMENT_REQUIRES_MANUAL_REVIEW', '2026-01-31T00:00:00Z', 4200, 0.95, null])(
    '%s is compared by its value',
    (value) => expect(toRecorded(value, nowMs)).toBe(value),
  );

  test('a placeholder that a user has written survives an accepted change', () => {
    const earlier = { pin: '<any number>', fee: 1 };

    expect(findDifferences(earlier, { pin: 7, fee: 1 })).toEqual([]);
    expect(toRecorded({ pin: 7, fee: 2 }, nowMs, earlier)).toEqual({ pin: '<any number>', fee: 2 });
  });
});

test('watching results does not keep the loser of a race alive', async () => {
  const code: Code = async (flow) => {
    const child = await flow.startChild('review', 1);
    const first = await flow.race({ slow: flow.sleep('slow', days(9)), review: child.result() });
    const second = await Promise.race([flow.signal('never'), flow.step('load', () => 'step')]);
    return [first.winner, second];
  };

  expect(await runTest(code)).toEqual(await runTest(code, { stepResults: undefined }));
});

test('accepting changes leaves an unchanged value alone, although it would now get a placeholder', async () => {
  const id = '3f2b8c1e-7a4d-4e9b-9c60-5d1f0a8e2b47';
  await runTest(reading('first'));
  writeFileSync(file, saved().replace('first', id));
  vi.stubEnv('PULSEWORK_ACCEPT_STEP_RESULTS', '1');

  await runTest(reading(id));

  expect(saved()).toContain(id);
});

test('the option does not hide an invalid compensation', async () => {
  const invalid: Code = (flow) => flow.step('load', () => 1, { compensate: 'undo' as never });

  await expect(runTest(invalid)).rejects.toThrow(/compensate/);
});
