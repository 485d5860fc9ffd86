// How a rehearsal reads what the running release has left: idempotency records, sent messages, timers, defaults and load.
import {
  ConfigurationError,
  PulseworkError,
  idempotent,
  memoryIdempotencyStore,
  topic,
  type HandlerResolver,
  type Plugin,
} from 'pulsework';
import { memoryWorkflowStore, type WorkflowLimits, type WorkflowStore } from 'pulsework/workflow';
import { describe, expect, test, vi } from 'vitest';
import { z } from 'zod';
import { FakeClock } from 'pulsework/testing';
import { createInputEntry, type JournalEntry } from '../../../src/core/formats/workflow-journal.js';
import { Inspection } from '../../../src/tools/operations/messages/inspection.js';
import type { RehearsalFinding } from '../../../src/tools/operations/rehearse/base/types.js';
import { type StoredWorkflows } from '../../../src/tools/operations/rehearse/base/stored-workflows.js';
import { createIdempotencyCheck } from '../../../src/tools/operations/rehearse/identities/idempotency-keys.js';
import { findChangedDefaults } from '../../../src/tools/operations/rehearse/projection/changed-defaults.js';
import {
  findChangedTimers,
  findShortTimeout,
} from '../../../src/tools/operations/rehearse/projection/changed-durations.js';
import { SentMessages } from '../../../src/tools/operations/rehearse/projection/earlier-outputs.js';
import { pathOf, readRuns } from '../../../src/tools/operations/rehearse/projection/run-sample.js';
import { storedResultsOf } from '../../../src/tools/operations/rehearse/projection/stored-results.js';
import { findSchemaProblem } from '../../../src/tools/operations/rehearse/projection/stored-values.js';
import { checkBindings } from '../../../src/tools/operations/rehearse/workflows/binding-findings.js';
import { checkLimitChanges } from '../../../src/tools/operations/rehearse/workflows/limit-changes.js';
import type { RunJudge } from '../../../src/tools/operations/rehearse/workflows/run-verdict.js';
import { addOutlooks } from '../../../src/tools/operations/rehearse/workflows/version-outlooks.js';
import { emptyScanState, type VersionUsage } from '../../../src/tools/operations/rehearse/workflows/workflow-scan.js';
import type { WorkflowRecord, WorkflowSnapshot } from '../../../src/ports/workflow/workflow-store.js';
import type { DeclaredWorkflow } from '../../../src/workflow/define/runnable-workflow.js';
import { ids } from '../../stories/support/story.js';
import { transportWith } from '../../support/fakes/transport-with.js';
import { messageIdWith, receivedMessage } from '../../support/fixtures/received-message.js';
import { attempted, completed, failed, issued } from '../../support/workflow/built-runs.js';
import { memoryRecords } from '../../support/workflow/memory-records.js';
import { replayed } from '../../support/workflow/replayed-code.js';
import { storedRecord } from '../../support/workflow/stored-workflows.js';
import { runnableWorkflow } from '../../support/workflow/worker-parts.js';
import { markUnreadable } from '../messages/messages-kit.js';
import { full, handler, observe, subscribed } from './observed-cluster.js';
import { expectTexts } from './verdicts.js';
import { versionUsage } from './version-usage.js';

const snapshotOf = (
  journal: readonly JournalEntry[],
  number = 0,
  fields: Partial<WorkflowRecord> = {},
): WorkflowSnapshot => ({
  record: storedRecord('order', number, fields),
  journal,
  inbox: [],
});

/** A memory store in which a test replaces the methods that it is about. */
async function storedWorkflows(methods: Partial<WorkflowStore> = {}, versions: DeclaredWorkflow[] = []) {
  const { store, records } = await memoryRecords(methods);
  return { store, records, versions: () => versions, newestFirst: undefined, close: async () => undefined };
}

describe('the idempotency records of finished messages', () => {
  const NOW_MS = 100_000;
  const TTL_MS = 1_000;
  interface Situation {
    /** The key of each message, and its age. */
    readonly messages: readonly (readonly [string | undefined, number])[];
    readonly isRecorded?: boolean;
    readonly store?: object;
    readonly transport?: string;
  }

  async function compare({ messages, isRecorded = false, store: members, transport = 'embedded' }: Situation) {
    const findRecorded = vi.fn(async (keys: readonly string[]) => (isRecorded ? keys : []));
    const store = Object.assign(memoryIdempotencyStore(), { findRecorded }, members);
    const guard = idempotent({ key: ({ payload }) => payload as string, scope: 'once', store, ttlMs: TTL_MS });
    const { start } = (
      await observe({ release: { handlers: [handler('fine', 'lent', { idempotent: guard, deadLetter: 'skip' })] } })
    ).inspection;
    const options = {
      ...start.options,
      clock: new FakeClock(NOW_MS),
      transport: transportWith(start.options.transport, { name: transport }),
    };
    const check = createIdempotencyCheck(
      start.plans[0]!,
      full('lent'),
      subscribed('lent', 'fine', 'fine'),
      new Inspection({ ...start, options }),
    )!;
    for (const [entryId, [payload, ageMs]] of messages.entries()) {
      const message = receivedMessage({ id: messageIdWith({ entryId }), publishTimeMs: NOW_MS - ageMs });
      await check.add({ handler: 'fine', subscription: 'fine', payload, properties: {} } as never, message, true);
    }
    const readDeadLetters = vi.fn(async () => new Set<string>());
    return { result: await check.finish(readDeadLetters), findRecorded, readDeadLetters };
  }
  const noRecord = /would find no record/;
  const keyless = /^warning: "fine" would skip 1 recent message on \S+ [^:]*"key" function[^:]*$/;

  test.each<[string, Situation, RegExp[]]>([
    ['are expected until their period ends', { messages: [['a', TTL_MS - 1]] }, [noRecord]],
    ['are not expected once their period has ended', { messages: [['a', TTL_MS]] }, []],
    [
      'are sought in a shared store on any transport',
      { messages: [['a', 0]], store: { name: 'postgres' }, transport: 'wire' },
      [noRecord],
    ],
    [
      'show a period that is too short for a duplicate',
      {
        messages: [
          ['a', 3_001],
          ['a', 2_000],
        ],
        isRecorded: true,
      },
      [/1 recent duplicate .* came later than that/],
    ],
    [
      'show no problem if the duplicate came within the period',
      {
        messages: [
          ['a', 3_000],
          ['a', 2_000],
        ],
        isRecorded: true,
      },
      [],
    ],
    [
      'are compared although a message has no key',
      {
        messages: [
          [undefined, 1],
          ['a', 0],
        ],
      },
      [keyless, noRecord],
    ],
    [
      'are not needed to name a message without a key',
      { messages: [[undefined, 1]], store: { findRecorded: undefined } },
      [keyless],
    ],
  ])('%s', async (_, situation, findings) => {
    expectTexts((await compare(situation)).result as RehearsalFinding[], findings);
  });

  test("cannot be read in a worker's memory", async () => {
    expect((await compare({ messages: [['a', 0]], transport: 'wire' })).result).toBe('its store is in memory');
  });

  test('cost no query without a message, and no scan of the dead letters if all are found', async () => {
    expect((await compare({ messages: [] })).findRecorded).not.toHaveBeenCalled();
    expect((await compare({ messages: [['a', 0]], isRecorded: true })).readDeadLetters).not.toHaveBeenCalled();
  });
});

describe('the message that a completed run has sent', () => {
  async function find(payloads: Readonly<Record<string, string>>, plugins: Plugin[] = [], unreadable?: string) {
    const { broker, inspection } = await observe({ release: { plugins } });
    // The broker retains only a few megabytes without a subscription.
    if (ID in payloads) broker.createSubscription('receipts', 'archive');
    for (const [id, text] of Object.entries(payloads)) {
      await broker.publish('receipts', { payload: Buffer.from(text), properties: { 'pulsework-message-id': id } });
    }
    if (unreadable !== undefined) markUnreadable(inspection.transport, unreadable);
    const found = await new SentMessages(inspection, 'order', 0).find(topic('receipts'), ID);
    return { found, topics: broker.topics() };
  }
  const ID = 'workflow/order/a/0';
  const claimCheck = { name: 'claim-check', onReceive: () => Buffer.from('5') };
  const filler = (missingBytes: number) => ' '.repeat(4 * 1024 * 1024 - missingBytes);
  const before = (prefix: string, missingBytes: number) => ({
    ...Object.fromEntries(ids(prefix, 4).map((id, index) => [id, filler(index === 0 ? missingBytes : 0)])),
    [ID]: '5',
  });

  test.each<[string, () => Record<string, string>, unknown]>([
    ['is unknown if it cannot be decoded', () => ({ [ID]: '{' }), undefined],
    [
      'has its large integers rounded, as a new one would',
      () => ({ [ID]: '{"id":9007199254740993}' }),
      { value: { id: 2 ** 53 } },
    ],
    ['is kept within the first 16 MB of the workflow', () => before('workflow/order/b', 1), { value: 5 }],
    ['is unknown beyond the first 16 MB of the workflow', () => before('workflow/order/b', 0), undefined],
    ['is kept after any amount from other producers', () => before('workflow/refund/b', 0), { value: 5 }],
  ])('%s', async (_, payloads, expected) => {
    expect((await find(payloads())).found).toEqual(expected);
  });

  test('is restored by the plugins', async () => {
    expect((await find({ [ID]: '"reference"' }, [claimCheck])).found).toEqual({ value: 5 });
  });

  test('is unknown if the client cannot read it, whatever a plugin makes of its bytes', async () => {
    expect((await find({ [ID]: '1' }, [claimCheck], '1')).found).toBeUndefined();
  });

  test('is sought without creating its topic', async () => {
    expect(await find({})).toEqual({ found: undefined, topics: [] });
  });
});

const wait = issued(0, 'signal', 'go', { dueMs: 100 });
const arrival = (atMs: number, at = 0) => completed(at, { atMs });

describe('the timeout of a signal, which was 100 ms,', () => {
  const waitingFor = (timeoutMs: number | undefined) => replayed((flow) => flow.signal('go', { timeoutMs }), []);

  test.each<[string, number | undefined, JournalEntry[], number]>([
    ['is too short at 50 ms for a signal that took 51 ms', 50, [arrival(51)], 1],
    ['is enough at 50 ms for a signal that took as long', 50, [arrival(50)], 0],
    ['is not judged by the result of another command', 50, [arrival(10), arrival(90, 1)], 0],
    ['is not judged by a wait that failed', 50, [failed(0, { atMs: 90 })], 0],
    ['may grow, although a worker that was down recorded the signal even later', 200, [arrival(300)], 0],
    ['may be removed', undefined, [arrival(90)], 0],
  ])('%s', async (_, timeoutMs, results, risks) => {
    const execution = await waitingFor(timeoutMs);

    expect(findChangedTimers([{ run: snapshotOf([wait, ...results]), execution }])).toHaveLength(risks);
  });

  test('is not too short for an older run that had the new value', async () => {
    const execution = await waitingFor(50);
    const history = (atMs: number, timeoutMs: number, results: JournalEntry[]) => ({
      run: snapshotOf([{ ...wait, atMs, dueMs: atMs + timeoutMs }, ...results]),
      execution,
    });

    expect(findChangedTimers([history(0, 50, [arrival(90)]), history(5, 100, [])])).toEqual([]);
  });

  test('is judged by the latest run that still has it', async () => {
    const history = async (atMs: number, timeoutMs: number | undefined) => ({
      run: snapshotOf([{ ...wait, atMs, dueMs: atMs + 100 }]),
      execution: await waitingFor(timeoutMs),
    });

    expect(findChangedTimers([await history(0, 1_000), await history(5, undefined)])).toMatchObject([
      { text: expect.stringMatching(/^would wait 1 ?s instead of 100 ?ms/) },
    ]);
  });
});

test.each([
  [90, 0],
  [89, 1],
])('a workflow timeout is too short only if a run took longer: %i ms for a run of 90 ms', (timeoutMs, risks) => {
  expect(
    findShortTimeout([snapshotOf([wait, arrival(90), { kind: 'ended', status: 'completed', atMs: 500 }])], timeoutMs),
  ).toHaveLength(risks);
});

test('a changed default names the runs that have the latest one, and passes over an input that is now rejected', async () => {
  const input = z.object({ cents: z.number(), tax: z.number().default(7) });
  const execution = await replayed(async () => undefined, [], { input });
  const oldestFirst = [
    [1, 16],
    [1, 19],
    [1, 19],
    ['1', 19],
  ].map(([cents, tax], number) => ({
    run: snapshotOf([createInputEntry({ value: { cents, tax } }, 0)], number, { input: { cents } }),
    execution,
  }));

  expect(await findChangedDefaults(oldestFirst)).toMatchObject([
    { text: expect.stringContaining('from {"tax":19} to {"tax":7}'), ids: ['w-2', 'w-1'] },
  ]);
});

test('an optional schema still rejects a stored value of another type', async () => {
  expect(await findSchemaProblem({ source: 'the input', schema: z.string().optional(), value: 5 })).toMatch(/string/);
});

test('a stored value is not judged by a check of Valibot, which may read the clock', async () => {
  const validate = () => ({ issues: [{ type: 'check', message: 'is in the past' }] });

  expect(
    await findSchemaProblem({
      source: 'the input',
      schema: { '~standard': { version: 1, vendor: 'valibot', validate } },
      value: 5,
    }),
  ).toBeUndefined();
});

test('the stored results of a run are the values of its steps and children', () => {
  const commands = [
    { command: 'step', name: 'fee', value: 1 },
    { command: 'step', name: 'mail', value: undefined },
    { command: 'step', name: 'lookup', value: null },
    { command: 'signal', name: 'go', value: 2 },
    { command: 'child', name: 'ship', awaits: 'start', value: 'id' },
    { command: 'child', name: 'ship', awaits: 'result', value: 3 },
  ] as const;
  const journal = commands.flatMap(({ command, name, value, ...fields }, at) => [
    issued(at, command, name, fields),
    completed(at, { value }),
  ]);

  expect(storedResultsOf(snapshotOf(journal)).map(({ value }) => value)).toEqual([1, 3]);
});

test('the path of a run tells a result from a failure and from a timeout', () => {
  const results = [completed(0), completed(0, { timedOut: true }), failed(0), attempted(0)];

  expect(results.map((result) => pathOf([issued(0, 'step', 'pay'), result]))).toEqual([
    'pay completed',
    'pay timed out',
    'pay failed',
    '',
  ]);
});

describe('the runs of a sample', () => {
  const read = async (count: number, readRun: WorkflowStore['read']) =>
    readRuns(
      ids('run', count).map((id) => ({ name: 'order', id })),
      await storedWorkflows({ read: readRun }),
    );

  test.each([
    ['has an unknown format', new PulseworkError('STORE_FORMAT_UNKNOWN', 'format 99')],
    ['is too large', new Error('is too large for the memory of this process')],
  ])('leave out one that %s', async (_, error) => {
    expect(await read(1, () => Promise.reject(error))).toEqual([]);
  });

  test.each([
    [2_499, 30],
    [2_500, 20],
  ])('end at 50,000 entries: with %i in each, %i of 30 are read', async (length, count) => {
    const run = snapshotOf(Array.from({ length }, (_, at) => completed(at)));

    expect(await read(30, async () => run)).toHaveLength(count);
  });

  /** Returns the version, which has one unfinished run unless its fields differ. */
  async function withOutlook(
    fields: Partial<VersionUsage>,
    replayerOf: RunJudge['replayerOf'],
    stored: StoredWorkflows,
  ) {
    const usage = versionUsage(fields);
    const judge = { replayerOf, judge: vi.fn<RunJudge['judge']>(), close: () => undefined };
    const { clock, environment, callTimeoutMs } = (await observe({})).inspection.start.options;
    const workflows = { store: memoryWorkflowStore(), definitions: [] };
    await addOutlooks(
      { ...emptyScanState(), versions: [usage] },
      {
        judge,
        stored,
        clock,
        environment,
        callTimeoutMs,
        workflows,
        names: ['order'],
        inspection: undefined,
        mayLackSetup: false,
      },
    );
    return usage;
  }
  const hung = { findings: [], completedRuns: 0, remoteSteps: {}, failure: 'a replay never ended' };

  test.each<[string, Partial<VersionUsage>, string | undefined]>([
    ['has unfinished runs', {}, 'no resolver'],
    ['has only a schedule', { runs: 0 }, undefined],
    ['has a run that never ended', { endlessRuns: 1 }, undefined],
    ['hung an earlier process', { outlook: hung }, 'a replay never ended'],
  ])('are replayed only if that can help: the version %s', async (_, fields, failure) => {
    const usage = await withOutlook(fields, () => Promise.reject(new Error('no resolver')), await storedWorkflows());

    expect(usage.outlook?.failure).toBe(failure);
  });

  test.each([
    ['is gone', false, { here: ['w-0'] }],
    ['has no run that replays, and there is no broker', true, {}],
  ])('give no outlook and no failure if the version %s', async (_, isRegistered, waitingIds) => {
    const replayer = isRegistered
      ? { workflow: runnableWorkflow('order'), replay: () => Promise.reject(new Error('no run replays')) }
      : undefined;
    const stored = await storedWorkflows({ read: async () => snapshotOf([], 0, { endedMs: undefined }) });

    const usage = await withOutlook({ waitingIds }, async () => replayer, stored);

    expect(usage).toHaveProperty('outlook', undefined);
  });
});

describe('a limit of one run at a time', () => {
  const NOW_MS = 100;
  interface Situation {
    readonly runs: readonly Partial<WorkflowRecord>[];
    readonly limits?: WorkflowLimits;
    /** What the deployed releases have recorded, oldest first. */
    readonly traits?: readonly object[];
  }
  const from = (createdMs: number, input = 'a') => ({ createdMs, runStartedMs: createdMs, endedMs: undefined, input });
  const perKey = { perKey: { key: String, concurrency: 1 } };
  const queues = /2 runs were unfinished at once$/;

  test.each<[string, Situation, RegExp[]]>([
    ['counts a run that began this very moment', { runs: [from(0), from(NOW_MS)] }, [queues]],
    [
      'counts a run that has continued as new from its first start',
      {
        runs: [
          { ...from(0), endedMs: 10 },
          { ...from(5), run: 2, runStartedMs: 50 },
        ],
      },
      [queues],
    ],
    [
      'is not new if the last release had it',
      { runs: [from(0), from(1)], traits: [{ kind: 'limits', type: { concurrency: 1 } }, { kind: 'triggers' }] },
      [],
    ],
    [
      'counts the runs of all keys together',
      { runs: [from(0), from(1, 'b')], limits: { concurrency: 1, perKey: { ...perKey.perKey, concurrency: 5 } } },
      [queues],
    ],
    [
      'for each key counts the runs of one key',
      { runs: [from(0), from(1), from(2, 'b')], limits: perKey },
      [/2 runs of one key were unfinished/],
    ],
  ])('%s', async (_, { runs, limits = { concurrency: 1 }, traits = [] }, findings) => {
    const records = runs.map((fields, number) => storedRecord('order', number, fields));
    const workflow = runnableWorkflow('order', { limits, input: z.string() });
    const stored = await storedWorkflows({}, [workflow]);
    for (const record of records) await stored.store.restore({ record, journal: [], inbox: [] });
    const entries = traits.map((trait) => ({ trait: JSON.stringify(trait) }));
    await stored.records.sharedList('releases', 'order').update('worker', () => entries);

    const report = await checkLimitChanges(['order'], stored, NOW_MS, undefined);

    expectTexts(report.findings, findings);
    expect(report.notChecked).toEqual([]);
  });
});

describe('the dependencies of a workflow class', () => {
  class Ship {
    async run(): Promise<void> {}
  }
  async function check(resolve: HandlerResolver) {
    const { start } = (await observe({})).inspection;
    return checkBindings({ resolve, workflows: { store: memoryWorkflowStore(), definitions: [Ship] } }, start);
  }

  test('are not checked if the resolver cannot plan them', async () => {
    expect(await check({ resolve: () => new Ship() })).toEqual({
      findings: [],
      notChecked: [expect.stringMatching(/^the dependencies of Ship, /)],
    });
  });

  test.each([
    [new ConfigurationError(['no "smtp"', 'no "db"']), /^error: the workers would not start: no "smtp"; no "db"$/],
    [new Error('the vault is locked'), /^warning: the workers may not start: the vault is locked$/],
  ])('fail the rehearsal only if the resolver blames the config: %s', async (error, finding) => {
    expectTexts((await check({ resolve: () => new Ship(), isScoped: () => Promise.reject(error) })).findings, [
      finding,
    ]);
  });
});
