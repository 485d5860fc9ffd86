// Kills a service that uses a durable embedded broker, then restarts it. Confirmed publishes and acknowledgements
// survive.
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { CHARGED_BEFORE_THE_KILL, serve } from './service.js';

const ORDERS = 20;

const [mode, dir = '', publishes = '0'] = process.argv.slice(2);
if (mode === 'serve') {
  await serve(dir, Number(publishes));
} else {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-example-'));
  try {
    await killAndStartAgain(join(folder, 'broker'));
  } finally {
    rmSync(folder, { recursive: true });
  }
}

interface ServiceRun {
  readonly process: ChildProcess;
  readonly published: Set<number>;
  readonly charged: Set<number>;
  acknowledged: number;
}

async function killAndStartAgain(broker: string): Promise<void> {
  const first = start(broker, ORDERS);
  await until(first, () => first.published.size === ORDERS && first.acknowledged >= CHARGED_BEFORE_THE_KILL);
  const [, signal] = await end(first, 'SIGKILL');
  console.log(`published and confirmed: ${first.published.size} orders`);
  console.log(`killed while processing: ${answer(first.charged.size < ORDERS)}, by ${String(signal)}`);

  const second = start(broker, 0);
  const all = (): Set<number> => new Set([...first.charged, ...second.charged]);
  await until(second, () => all().size === ORDERS);
  const [code] = await end(second, 'SIGTERM');
  const twice = [...second.charged].filter((number) => first.charged.has(number));
  console.log(`charged in total: ${all().size} orders`);
  console.log(`at most one order charged twice: ${answer(twice.length <= 1)}`);
  console.log(`the second process shut down with exit code ${String(code)}`);
  if (twice.length > 1 || code !== 0) process.exitCode = 1;
}

/** Runs this script in a child process, in `serve` mode. */
function start(broker: string, orders: number): ServiceRun {
  const service = spawn(
    process.execPath,
    [...process.execArgv, process.argv[1] ?? '', 'serve', broker, String(orders)],
    {
      stdio: ['ignore', 'pipe', 'inherit'],
    },
  );
  const run = { process: service, published: new Set<number>(), charged: new Set<number>(), acknowledged: 0 };
  createInterface({ input: service.stdout }).on('line', (line) => {
    const [word = '', number = ''] = line.split(' ');
    if (word === 'published') run.published.add(Number(number));
    if (word === 'charged') run.charged.add(Number(number));
    if (word === 'acknowledged') run.acknowledged += 1;
    service.emit('told');
  });
  return run;
}

async function until({ process: service }: ServiceRun, condition: () => boolean): Promise<void> {
  const ended = once(service, 'exit').then(([code]) => {
    throw new Error(`the service exited unexpectedly with code ${String(code)}`);
  });
  ended.catch(() => undefined);
  while (!condition()) await Promise.race([once(service, 'told'), ended]);
}

async function end({ process: service }: ServiceRun, signal: NodeJS.Signals): Promise<readonly unknown[]> {
  const closed = once(service, 'close');
  service.kill(signal);
  return closed;
}

function answer(condition: boolean): string {
  return condition ? 'yes' : 'no';
}
