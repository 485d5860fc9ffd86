// Deploys an application with the `pulsework` commands, on the development broker and in real time.
import { spawn } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { build } from 'esbuild';
import { systemClock } from 'pulsework';
import { wire } from 'pulsework/wire';
import { serveBroker } from '../../../src/pulsar/server/broker-server.js';
import { ROOT } from '../../support/repository-root.js';
import { startCli } from '../../support/fixtures/run-cli.js';
import { buildConfig, deployedName, has, type Application, type Text } from './application.js';
import {
  PRIVATE_KEY,
  memorySurroundings,
  ndjson,
  newBroker,
  type Deployment,
  type EntryPoint,
  type Letter,
  type LetterQueue,
} from './entry-points.js';

interface Command {
  readonly output: { readonly stdout: string; readonly stderr: string };
  readonly done: Promise<{ readonly code: number | null }>;
  signal(): void;
}
type Launch = (args: readonly string[], env: Readonly<Record<string, string>>) => Command;

async function until(condition: () => boolean): Promise<boolean> {
  const endMs = Date.now() + 60_000;
  while (!condition() && Date.now() < endMs) await sleep(10);
  return condition();
}

async function succeeded({ done, output }: Command, args: readonly string[]): Promise<string> {
  const { code } = await done;
  if (code === 0) return output.stdout;
  throw new Error(`"pulsework ${args.join(' ')}" exited with ${code}: ${output.stderr}${output.stdout.slice(-1_000)}`);
}

async function deploy(application: Application, launch: Launch, hooks: Deployment['hooks']): Promise<Deployment> {
  const { row } = application;
  const broker = newBroker(application, systemClock);
  const server = await serveBroker(broker);
  const env = { PULSAR_URL: server.serviceUrl, PULSEWORK_LOG_LEVEL: 'warn' };
  const json = async <T>(...args: string[]): Promise<T[]> => {
    const lines = await succeeded(launch([...args, '--json'], env), args);
    return lines.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line) as T]));
  };
  const flags = (queue: LetterQueue) => Object.entries(queue).flatMap(([name, value]) => [`--${name}`, String(value)]);
  /** Starts a command that runs until it is stopped, and returns the function that stops it. */
  async function serve(args: string[], isReady: (command: Command) => boolean): Promise<() => Promise<unknown>> {
    const command = launch(args, env);
    let hasEnded = false;
    void command.done.then(() => (hasEnded = true));
    await until(() => hasEnded || isReady(command));
    if (!isReady(command)) await succeeded(command, args);
    return () => {
      command.signal();
      return succeeded(command, args);
    };
  }

  const consumers = () => broker.stats(deployedName(row, 'orders')).subscriptions.get('billing')?.consumers.length;
  // Handlers subscribe before the workflows' options are checked, so their consumer does not show that startup passed.
  const hasWorkflowsStarted = () =>
    !has(row, 'runtime.workflows') || broker.topics().some((name) => name.includes('pulsework-workflow'));
  const args = ['run', ...(row['runtime.health'] === 'unset' ? ['--health-port', '0'] : [])];
  const stopWorker = await serve(args, () => Boolean(consumers()) && hasWorkflowsStarted()).catch(
    async (error: unknown) => {
      await server.close();
      throw error;
    },
  );
  return {
    broker,
    hooks,
    until,
    connect: () => wire({ serviceUrl: server.serviceUrl, encryptionKeys: { billing: PRIVATE_KEY } }),
    publish: async (texts) => {
      await json('publish', 'orders', '--key-field', 'text', '--property', 'kind=order', '--data', ndjson(texts));
    },
    deadLetters: (queue) => json<Letter>('dead-letters', 'list', ...flags(queue)),
    async redrive(queue) {
      const results = await json<{ completed: number }>(
        'dead-letters',
        'redrive',
        '--yes',
        '--allow-reordering',
        ...flags(queue),
      );
      return results.at(-1)!.completed;
    },
    async inspect(receipts) {
      const tailed = await json<{ payload: Text | string }>('tail', 'receipts', '--no-follow');
      // Without `publishes`, the command does not know a custom codec and prints the text.
      const texts = tailed.map(({ payload }) => (typeof payload === 'string' ? payload : payload.text)).sort();
      if (texts.join() !== receipts.join()) throw new Error(`"pulsework tail" printed ${JSON.stringify(tailed)}`);
      for (const command of [
        'explain',
        'explain --asyncapi',
        'doctor',
        'dead-letters groups',
        'provision --print',
        'migrate --print',
      ]) {
        await json(...command.split(' '));
      }
      if (has(row, 'runtime.workflows')) {
        for (const command of ['workflows list', 'workflows show ship ok', 'schedules list']) {
          await json(...command.split(' '));
        }
      }
      const stopDashboard = await serve(['dashboard', '--port', '0'], ({ output }) =>
        output.stdout.includes('Dashboard at'),
      );
      await stopDashboard();
    },
    async stop() {
      try {
        await stopWorker();
      } finally {
        await server.close();
        await broker.close();
      }
    },
  };
}

/** No broker offers ordered nacks over Pulsar's protocol yet, so startup would reject `required` by name. */
function forPulsar({ style, row }: Application): Application {
  const isRequired = row['handler.orderedNegativeAck'] === 'required';
  return { style, row: isRequired ? { ...row, 'handler.orderedNegativeAck': 'best-effort' } : row };
}

/** Runs each command in this process, with a config of its own. */
export const throughCommands: EntryPoint = (given) => {
  const application = forPulsar(given);
  const surroundings = memorySurroundings(systemClock);
  const launch: Launch = (args, env) => {
    const onHook = args[0] === 'run' ? surroundings.onHook : () => {};
    return startCli(args, { env, config: buildConfig(application, { ...surroundings, onHook }) });
  };
  return deploy(application, launch, () => surroundings.hooks);
};

/** Runs each command as a process of the real program, with its stores in SQLite. */
export const throughProcesses: EntryPoint = async (given) => {
  const application = forPulsar(given);
  // Inside the package, so that its dependencies are found.
  const cache = join(ROOT, 'node_modules', '.cache');
  mkdirSync(cache, { recursive: true });
  const cwd = mkdtempSync(join(cache, 'pulsework-pairs-'));
  await build({
    entryPoints: { bin: 'src/tools/cli/bin.ts', 'pulsework.config': 'test/campaign/option-pairs/pulsework.config.ts' },
    absWorkingDir: ROOT,
    outdir: cwd,
    outExtension: { '.js': '.mjs' },
    bundle: true,
    splitting: true,
    platform: 'node',
    format: 'esm',
    target: 'node26',
    packages: 'external',
    keepNames: true,
  });
  writeFileSync(join(cwd, 'application.json'), JSON.stringify({ ...application, privateKey: PRIVATE_KEY }));
  writeFileSync(join(cwd, 'hooks.txt'), '');
  const launch: Launch = (args, env) => {
    const child = spawn(process.execPath, ['bin.mjs', ...args], { cwd, env });
    const output = { stdout: '', stderr: '' };
    for (const name of ['stdout', 'stderr'] as const) {
      child[name].on('data', (chunk) => (output[name] += String(chunk)));
    }
    const done = new Promise<{ code: number | null }>((resolve) => child.on('close', (code) => resolve({ code })));
    return { output, done, signal: () => void child.kill('SIGTERM') };
  };
  let hooks: string[] = [];
  const deployment = await deploy(application, launch, () => hooks);
  return {
    ...deployment,
    // Each further command would cost a process, and `throughCommands` runs them all.
    inspect: undefined,
    async stop() {
      await deployment.stop();
      hooks = readFileSync(join(cwd, 'hooks.txt'), 'utf8').split('\n').filter(Boolean);
      rmSync(cwd, { recursive: true });
    },
  };
};
