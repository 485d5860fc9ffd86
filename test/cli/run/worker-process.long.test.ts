// `pulsework run` as a real process: signals during startup, a closed log, and the last spans.
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { switchableBroker } from '../../dashboard/switchable-broker.js';
import { runCli } from '../../support/fixtures/run-cli.js';
import { bundledProgram } from '../../support/process/bundled-program.js';
import { ROOT } from '../../support/repository-root.js';

const WAIT = { timeout: 120_000, interval: 50 };
const AS_PROCESS_1 = ['unshare', '--user', '--map-root-user', '--pid', '--fork', '--kill-child'];
const PRELUDE = `import { appendFileSync, existsSync } from 'node:fs';
const note = (text) => appendFileSync('notes', text + '\\n');
const untilGo = async () => { while (!existsSync('go')) await new Promise((done) => setTimeout(done, 20)); };
const { defineHandler, fatal, openTelemetry, success } = globalThis.pulsework ?? {};
const charge = (handle) => defineHandler({ name: 'charge', source: 'orders', subscription: 'billing', handle });
`;
/** Shuts down as `@opentelemetry/auto-instrumentations-node/register` does. */
const SDK = `${PRELUDE}import { trace } from '@opentelemetry/api';
import { BatchSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace';
const exporter = {
  export(spans, done) { spans.forEach(({ name }) => note(name.split(' ')[0] + ' span')); done({ code: 0 }); },
  shutdown: async () => note('sdk shut down'),
};
const provider = new TracerProvider({ spanProcessors: [new BatchSpanProcessor({ exporter, scheduledDelayMillis: 600_000 })] });
trace.setGlobalTracerProvider(provider);
process.on('SIGTERM', () => provider.shutdown());
process.once('beforeExit', () => provider.shutdown());`;

async function startWorker(config: string, { launcher = [] as string[], nodeFlags = [] as string[] } = {}) {
  const broker = await switchableBroker();
  await broker.start();
  const cwd = mkdtempSync(join(tmpdir(), 'pulsework-worker-'));
  symlinkSync(join(ROOT, 'node_modules'), join(cwd, 'node_modules'));
  const files = { 'pulsework.config.mjs': PRELUDE + config, 'sdk.mjs': SDK, notes: '' };
  for (const [file, text] of Object.entries(files)) writeFileSync(join(cwd, file), text);
  const env = { PULSAR_URL: broker.serviceUrl };
  const program = await bundledProgram('test/support/process/cli-program.ts');
  const [command, ...args] = [...launcher, process.execPath, ...nodeFlags, ...program, 'run', '--no-health'];
  const child = spawn(command, args, { cwd, env: { PATH: process.env['PATH'], ...env } });
  onTestFinished(() => {
    child.kill('SIGKILL');
    rmSync(cwd, { recursive: true });
  });
  const output = { stdout: '', stderr: '' };
  for (const name of ['stdout', 'stderr'] as const) {
    child[name].on('data', (bytes: Buffer) => (output[name] += bytes.toString()));
  }
  const notes = (): string[] => readFileSync(join(cwd, 'notes'), 'utf8').split('\n').slice(0, -1);
  return {
    ...{ child, output, notes },
    exitCode: once(child, 'close').then(([code]) => code as number | null),
    go: () => appendFileSync(join(cwd, 'go'), ''),
    async beginHandler(): Promise<void> {
      await expect.poll(() => output.stdout, WAIT).toContain('handler started');
      await runCli(['publish', 'orders', '--data', '{}'], { env });
      await expect.poll(notes, WAIT).toContain('began');
    },
  };
}

const SLOW_START = `export default { handlers: [charge(() => success())], onStart: () => (note('starting'), untilGo()) };`;
const SLOW_HANDLER = `charge(async () => {
  note('began');
  await untilGo();
  process.stdout.write('charging\\n');
  process.stderr.write('charging\\n');
  await new Promise((done) => setTimeout(done, 100));
  note('finished');
  return success();
})`;

it('as process 1, the worker stops on a SIGTERM during startup', async ({ skip }) => {
  skip(spawnSync('unshare', [...AS_PROCESS_1.slice(1), 'true']).status !== 0, 'cannot create a PID namespace');
  const { child, notes, exitCode } = await startWorker(SLOW_START, { launcher: AS_PROCESS_1 });
  await expect.poll(notes, WAIT).toEqual(['starting']);

  process.kill(Number(readFileSync(`/proc/${child.pid}/task/${child.pid}/children`, 'utf8')), 'SIGTERM');

  expect(await exitCode).toBe(130);
});

it('the worker stops on a SIGTERM during startup, although a preloaded module listens for it', async () => {
  const { child, notes, output, exitCode } = await startWorker(SLOW_START, { nodeFlags: ['--import', './sdk.mjs'] });
  await expect.poll(notes, WAIT).toEqual(['starting']);

  child.kill('SIGTERM');

  expect([await exitCode, output.stderr]).toEqual([130, 'error: stopped during startup by SIGTERM\n']);
});

it.each(['stdout', 'stderr'] as const)('the worker drains and fails when its %s is closed', async (name) => {
  const worker = await startWorker(`export default { handlers: [${SLOW_HANDLER}], onStop: () => note('stopped') };`);
  await worker.beginHandler();

  worker.child[name].destroy();
  await once(worker.child[name], 'close');
  worker.go();

  expect([await worker.exitCode, worker.notes()]).toEqual([1, ['began', 'finished', 'stopped']]);
  expect(worker.output.stderr.includes('its log cannot be written')).toBe(name === 'stdout');
});

it('an SDK that is loaded with --import exports the span of a handler that finishes during the drain', async () => {
  const config = `export default { handlers: [${SLOW_HANDLER}], telemetry: openTelemetry() };`;
  const worker = await startWorker(config, { nodeFlags: ['--import', './sdk.mjs'] });
  await worker.beginHandler();

  worker.child.kill('SIGTERM');
  await expect.poll(() => worker.output.stdout, WAIT).toContain('runtime draining');
  worker.go();

  expect([await worker.exitCode, worker.notes()]).toEqual([0, ['began', 'finished', 'process span', 'sdk shut down']]);
});

it('an SDK that is loaded with --import exports the span of a fatal outcome', async () => {
  const handler = `charge(() => (note('began'), fatal(new Error('broken'))))`;
  const config = `export default { handlers: [${handler}], telemetry: openTelemetry() };`;
  const worker = await startWorker(config, { nodeFlags: ['--import', './sdk.mjs'] });
  await worker.beginHandler();

  expect([await worker.exitCode, worker.notes()]).toEqual([1, ['began', 'process span']]);
});
