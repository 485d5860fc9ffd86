// The compiler's error for a common mistake names the cause within three lines, in both decorator modes.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { ROOT } from '../architecture/source-files.js';

const NO_OUTCOME = 'a handler must return an outcome';
const WRONG_PAYLOAD = 'ParameterMustAccept<Delivery<string>>';
const TYPO = "Did you mean to write 'concurrency'?";
const KNOWN_NAMES = '"approved" | "withdrawn"';

const PRELUDE = `
import { defineHandler, success, topic, type Delivery } from 'pulsework';
import { Subscribe } from 'pulsework/decorators';
import { Query, Signal, Workflow, type ExtendedFlow, type WorkflowClient } from 'pulsework/workflow';
import { z } from 'zod';
const source = topic('orders', { payload: z.string() });
declare const flow: ExtendedFlow;
declare const client: WorkflowClient;
declare class Expense { approved(by: string): void; withdrawn(): void; run(flow: ExtendedFlow<Expense>): Promise<void> }
const named = { name: 'a', subscription: 'a', source };
`;

/** Each line of code, with the text that its error must contain. */
const MISTAKES = Object.entries({
  'export class A { @Subscribe(source) async a() {} }': NO_OUTCOME,
  'export class B { @Subscribe(source) a(_: Delivery<number>) { return success(); } }': WRONG_PAYLOAD,
  'export class C { @Subscribe(source, { concurency: 2 }) a() { return success(); } }': TYPO,
  'export class D { @Subscribe(source, { batch: {}, concurency: 2 }) a() { return success(); } }': TYPO,
  'export class H { @Subscribe(source, { concurency: 2 }) a(_: Delivery<string>) { return success(); } }': TYPO,
  'export class I { @Subscribe(source, { batch: {}, concurency: 2 }) a(_: readonly Delivery<string>[]) { return success(); } }':
    TYPO,
  'export class J { @Subscribe(source) a(_: string) { return success(); } }': 'receives a delivery, not its payload',
  'export class K { @Subscribe(source) a(_: readonly Delivery<string>[]) { return success(); } }': 'needs the option',
  'export class L { @Subscribe(source, { batch: {} }) a(_: Delivery<string>) { return success(); } }':
    'receives an array',
  'export class M { @Subscribe(source, { batch: {} }) a(_: Delivery<string>[]) { return success(); } }':
    'a batch is read-only',
  'defineHandler({ ...named, handle: async ({ payload }) => void payload });': NO_OUTCOME,
  'defineHandler({ ...named, handle: (_: Delivery<number>) => success() });': WRONG_PAYLOAD,
  'defineHandler({ ...named, batch: {}, concurency: 2, handle: (all) => new Map(all.map((each) => [each, success()])) });':
    TYPO,
  'export class E { @Signal(z.string()) a(_: number) {} }': 'ParameterMustAccept<string>',
  "export class F { @Query({ result: z.number() }) a() { return ''; } }": 'MethodMustReturn<number>',
  "@Workflow('g', { version: 1, input: z.string() }) export class G { async run(_: ExtendedFlow<G>, _n: number) {} }":
    'ParameterMustAccept<string>',
  "@Workflow('n', { version: 1, input: z.null(), signals: { paid: z.number() } }) export class N { async run(_: ExtendedFlow<N>) {} }":
    'ExtendedFlow<{ signals: typeof signals }>',
  "void client.signal(Expense, 'a', 'aproved', 'ann');": KNOWN_NAMES,
  "void client.query(Expense, 'a', 'aproved', 'ann');": KNOWN_NAMES,
  "void client.update(Expense, 'a', 'aproved', 'ann');": KNOWN_NAMES,
  "void flow.step('a', () => 1, { timeoutMS: 1 });": "Did you mean to write 'timeoutMs'?",
  "void flow.step('a', { topic: 'a', input: 1 }, { timeoutMS: 1 });": "Did you mean to write 'timeoutMs'?",
  "void flow.step('a', () => 1, { redelivery: { maxDeliverys: 1 } });": "Did you mean to write 'maxDeliveries'?",
  "void flow.step('a', () => 1, { compensate: Promise.resolve() });": `'Promise<void>' is not assignable to type '"impossible" | "unnecessary" | Compensation<number>`,
});

it.each([true, false])(
  'the TypeScript error for each common API mistake names the cause within three lines (experimentalDecorators: %s)',
  (mode) => {
    const folder = mkdtempSync(join(tmpdir(), 'pulsework-mistakes-'));
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
    symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction');
    const compilerOptions = { experimentalDecorators: mode };
    const tsconfig = { extends: join(ROOT, 'tsconfig.json'), include: ['main.mts'], compilerOptions };
    writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(tsconfig));
    writeFileSync(join(folder, 'main.mts'), PRELUDE + MISTAKES.map(([code]) => code).join('\n'));

    const tsc = [join(ROOT, 'node_modules/typescript/bin/tsc'), '--pretty', 'false'];
    const errors = spawnSync(process.execPath, tsc, { cwd: folder, encoding: 'utf8' })
      .stdout.trim()
      .split(/\n(?=\S)/);

    expect(errors).toEqual(MISTAKES.map(([, cause]) => expect.stringContaining(cause) as unknown));
    expect(errors.filter((error) => error.split('\n').length > 3)).toEqual([]);
  },
);
