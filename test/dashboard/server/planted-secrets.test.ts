// Plants secrets in every kind of failure, and searches everything that a worker writes, stores or serves.
import { inspect } from 'node:util';
import * as fc from 'fast-check';
import {
  Runtime,
  consoleLogger,
  defineHandler,
  idempotent,
  memoryIdempotencyStore,
  poison,
  topic,
  type Outcome,
} from 'pulsework';
import { dashboard } from 'pulsework/dashboard';
import { embedded } from 'pulsework/embedded';
import { DeadLetters } from 'pulsework/operations';
import { openTelemetry } from 'pulsework/otel';
import { auditLog } from 'pulsework/plugins';
import {
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  startOn,
  stepFailure,
  type ExtendedFlow,
} from 'pulsework/workflow';
import { expect, it, vi } from 'vitest';
import { z } from 'zod';
import type { LettersResponse } from '../../../src/tools/dashboard/routes/dead-letters.js';
import { callApi } from '../../support/dashboard-api.js';
import { listAll, until } from '../../support/fixtures/dead-letter-world.js';
import { OtelSdk } from '../../support/fixtures/otel-sdk.js';

/** Neither pattern matches a secret that was cut, escaped or stripped of its digits. */
const redact = [/sk_live_(?:[QZX]{5}\d){4}/, /"pin":"[QZX]{12}"/];
const PART_OF_SECRET = /[QZX]{3}/;

const letters = (length: number): fc.Arbitrary<string> =>
  fc.string({ unit: fc.constantFrom('Q', 'Z', 'X'), minLength: length, maxLength: length });
const secrets = fc.oneof(
  letters(5).map((part) => `sk_live_${`${part}7`.repeat(4)}`),
  letters(12).map((pin) => `"pin":"${pin}"`),
);
/** Puts the secret at the start, or across one of the lengths at which a text is cut. */
const paddings = fc.tuple(fc.constantFrom(25, 76, 2_042, 4_090, 8_186), fc.integer({ min: 12, max: 24 }));
const texts = fc
  .tuple(paddings, secrets)
  .map(([[cut, before], secret]) => `${'-'.repeat(cut - before)}${secret} failed`);

const THROWN: readonly ((text: string) => unknown)[] = [
  (text) => text,
  (text) => Symbol(text),
  (text) => ({ message: text }),
  (text) => new TypeError(text),
  (text) => new Error('request failed', { cause: text }),
  (text) => new Error('request failed', { cause: new Error(text) }),
  (text) => new AggregateError([new Error(text)]),
  (text) => Object.assign(new Error(text), { stack: '' }),
  (text) => Object.assign(new Error('request failed'), { name: text, code: text, headers: { auth: text } }),
];

/** Returns all output and storage, by place. Message `n` fails with `failures[n]`. */
async function outputOf(failures: readonly unknown[]): Promise<Record<string, unknown>> {
  const fail = (n: unknown): never => {
    throw failures[Number(n)];
  };
  const reasonOf = (n: unknown): Error => failures[Number(n)] as Error;
  const store = memoryIdempotencyStore();
  const recorded = vi.spyOn(store, 'record');
  const source = topic('inputs', { payload: z.number() });
  const common = { source, redact, redelivery: { maxDeliveries: 1 } };
  const poisons = ({ payload }: { payload: number }): Outcome => poison(reasonOf(payload));
  const handlers = [
    defineHandler({ ...common, name: 'throws', subscription: 'a', handle: ({ payload }) => fail(payload) }),
    defineHandler({
      ...common,
      name: 'batch',
      subscription: 'b',
      batch: { maxMessages: 1 },
      handle: ([first]) => fail(first?.payload),
    }),
    defineHandler({
      ...common,
      name: 'once',
      subscription: 'c',
      idempotent: idempotent(source, { key: ({ payload }) => `${payload}`, scope: 'once', store, ttlMs: 60_000 }),
      handle: poisons,
    }),
    defineHandler({
      ...common,
      name: 'blocks',
      subscription: 'd',
      type: 'key-shared',
      ordering: 'key',
      onDeadLetter: 'block-key',
      handle: poisons,
    }),
    defineHandler({
      ...common,
      name: 'replies',
      source: 'requests',
      subscription: 'e',
      handle: (request) => {
        const reason: unknown = reasonOf(request.payload);
        return reason instanceof Error || typeof reason === 'string'
          ? stepFailure(request, reason, { retry: false })
          : fail(request.payload);
      },
    }),
  ];
  const once = { redelivery: { maxDeliveries: 1 } };
  const runs: Record<string, (flow: ExtendedFlow, n: number) => Promise<unknown>> = {
    method: async (_, n) => fail(n),
    step: (flow, n) => flow.step('call', () => fail(n), once),
    remote: (flow, n) => flow.step('call', { topic: 'requests', input: n }, once),
  };
  const definitions = Object.entries(runs).map(([name, run]) =>
    defineWorkflow({
      name,
      version: 1,
      input: z.number(),
      triggers: name === 'method' ? [startOn(source, { id: ({ payload }) => fail(payload) })] : [],
      run,
    }),
  );
  const log = [] as string[];
  const audit = [] as unknown[];
  const sdk = new OtelSdk();
  const transport = embedded();
  // A random token is logged, and can contain a part of a secret by chance.
  const board = dashboard({ port: 0, token: 'the-token-of-this-dashboard' });
  const runtime = await Runtime.start({
    transport,
    handlers,
    plugins: [board, auditLog({ write: (record) => void audit.push(record) })],
    telemetry: openTelemetry({ tracerProvider: sdk.tracerProvider }),
    logger: consoleLogger({ level: 'debug', write: (line) => void log.push(line) }),
    maxLogRepeats: 1_000,
  });
  try {
    const options = { store: memoryWorkflowStore(), definitions, redact };
    const workflows = await Workflows.start({ runtime, ...options });
    transport.broker.createSubscription('pulsework-workflow-remote', 'events');
    const read = async (path: string): Promise<unknown> => (await callApi(board, path)).body;
    await read('overview');
    const handles = [];
    for (const n of failures.keys()) {
      await runtime.publisher(source).publish(n, { key: `k${n}` });
      for (const name of Object.keys(runs)) handles.push(await workflows.start(name, { id: `${n}`, input: n }));
    }
    await expect.poll(() => workflows.list({ status: 'running' }), { timeout: 60_000 }).toEqual([]);
    await until(() => runtime.subscription('d', 'inputs').blockedKeys().length === failures.length);
    const listed = async (): Promise<LettersResponse> => (await read('dead-letters/letters')) as LettersResponse;
    await expect
      .poll(async () => (await listed()).total, { timeout: 60_000 })
      .toBeGreaterThanOrEqual(4 * failures.length);
    const paths = [
      ...['overview', 'workflows', 'dead-letters/groups', 'dead-letters/letters'],
      ...handlers.map(({ name }) => `handler?handler=${name}`),
      ...(await listed()).items.map(({ id }) => `dead-letters/letter?id=${id}`),
    ];
    const stored = new DeadLetters({ transport, handlers, workflows: options });
    return {
      dashboard: await Promise.all(paths.map(read)),
      letters: await listAll(stored),
      events: (await listAll(stored, { topic: 'pulsework-workflow-remote', subscription: 'events' })).map(
        ({ payload }) => payload,
      ),
      histories: await Promise.all(handles.map((handle) => handle.history())),
      blockedKeys: runtime.subscription('d', 'inputs').blockedKeys(),
      recorded: recorded.mock.calls,
      spans: sdk.spans.map(({ attributes, events, status }) => ({ attributes, events, status })),
      audit,
      log,
    };
  } finally {
    await runtime.close();
  }
}

it('no part of a redacted secret reaches a log, span, store, topic or dashboard response', async () => {
  const property = fc.property(fc.tuple(...THROWN.map((thrown) => texts.map(thrown))), async (failures) => {
    for (const [place, output] of Object.entries(await outputOf(failures))) {
      const text = inspect(output, { depth: null, maxArrayLength: null, maxStringLength: null });
      const at = text.search(PART_OF_SECRET);
      expect(at === -1 ? undefined : text.slice(Math.max(0, at - 300), at + 40), place).toBeUndefined();
      expect(text, place).toContain('[redacted]');
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 3, endOnFailure: true });
});
