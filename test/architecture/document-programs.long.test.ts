// Compiles every TypeScript sample in the README and under docs/, and runs those followed by "It prints:".
import { execFileSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { runProgram } from '../support/process/run-node.js';
import { documentSamples } from './markdown.js';
import { ROOT } from './source-files.js';

const programs = documentSamples();
const printing = programs.flatMap(({ name, prints }) => (prints === undefined ? [] : [{ name, prints }]));
let folder = '';

beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'pulsework-documents-'));
  symlinkSync(join(ROOT, 'node_modules'), join(folder, 'node_modules'), 'junction');
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }');
  const options = { typeRoots: [join(ROOT, 'node_modules', '@types')] };
  // Pulsework is compiled from source here, so its ambient declarations are needed too.
  const include = ['README', 'docs', join(ROOT, 'src/pulsar/client/protocol/snappyjs.d.ts')];
  const tsconfig = { extends: join(ROOT, 'tsconfig.json'), include, compilerOptions: options };
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify(tsconfig));
  for (const { name, text } of programs) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), text);
  }
});

afterAll(() => {
  rmSync(folder, { recursive: true, force: true });
});

it('every TypeScript sample in the documentation compiles', { timeout: 240_000 }, () => {
  expect(compile()).toBe('');
});

it('at least one documentation sample with expected output is found', () => {
  expect(printing).not.toEqual([]);
});

it.each(printing)('the sample $name prints the documented output', async ({ name, prints }) => {
  const tsconfig = join(folder, 'tsconfig.json');

  expect(await runProgram(join(folder, name), { tsconfig })).toEqual({ stdout: prints, stderr: '', exit: 0 });
});

it('the observability sample shuts down cleanly on SIGTERM when the collector is unreachable', async () => {
  const service = programs.find(({ text }) => text.includes('OTLPTraceExporter'))?.name ?? '';
  const program = join(folder, 'docs/run-observability.ts');
  onTestFinished(() => rmSync(program));
  writeFileSync(
    program,
    `import { embedded } from 'pulsework/embedded';
     import { startApplication } from 'pulsework/operations';
     import { drainOnSignals } from 'pulsework/plugins';
     import { topic } from 'pulsework';
     import config from '../${service}';
     const { runtime } = await startApplication({ ...config, plugins: [drainOnSignals()] }, embedded());
     await runtime.publisher(topic('orders')).publish({ id: 'A-1' });
     await runtime.closed;`,
  );
  const env = { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://127.0.0.1:1', OTEL_EXPORTER_OTLP_TIMEOUT: '500' };
  const signal = { name: 'SIGTERM', after: 'charging' } as const;
  const { stdout, exit } = await runProgram(program, { tsconfig: join(folder, 'tsconfig.json'), env, signal });
  const lines = stdout
    .split('\n')
    .flatMap((line) => (line === '' ? [] : [JSON.parse(line) as Record<string, unknown>]));

  expect(exit).toBe(0);
  expect(lines.find(({ msg }) => msg === 'charging')).toMatchObject({
    order: 'A-1',
    trace_id: expect.any(String) as string,
  });
  expect(lines.map(({ msg }) => msg)).toContain('runtime closed');
});

function compile(): string {
  const tsc = join(ROOT, 'node_modules/typescript/bin/tsc');
  try {
    return execFileSync(process.execPath, [tsc, '-p', folder], { encoding: 'utf8', stdio: 'pipe' });
  } catch (error) {
    // The compiler writes its errors to standard output.
    return (error as { readonly stdout: string }).stdout;
  }
}
