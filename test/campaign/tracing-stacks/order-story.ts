// Sends orders through the shop: a request, a retry, a dead letter, a redrive, the outbox and a failing workflow.
import { spawn, type ChildProcessWithoutNullStreams } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Span } from './stacks.js';

const CUSTOMER_COUNT = 10;
const STEP_TIMEOUT_MS = 180_000;
/** Longer than the export interval of every SDK. */
const EXPORT_MS = 7_000;
const IDLE_MS = 15_000;

export type LogLine = Readonly<Record<string, unknown>>;

export interface Story {
  /** The order of the customer `last` runs during the drain, and returns `fatal()`. */
  readonly traceByCustomer: ReadonlyMap<string, string>;
  readonly log: readonly LogLine[];
  readonly idleSpans: readonly Span[];
}

class ShopProcess {
  readonly child: ChildProcessWithoutNullStreams;
  readonly output: string[] = [];
  readonly #closed: Promise<unknown>;

  constructor(cwd: string, env: NodeJS.ProcessEnv, args: readonly string[]) {
    this.child = spawn(process.execPath, ['--import', './loopback-only.mjs', '--import', './sdk.mjs', ...args], {
      cwd,
      env,
    });
    this.#closed = once(this.child, 'close');
    for (const input of [this.child.stdout, this.child.stderr]) {
      createInterface({ input }).on('line', (line) => this.output.push(line));
    }
  }

  /** @returns the first of the lines */
  async waitForLines(start: string, count = 1): Promise<string> {
    const endMs = Date.now() + STEP_TIMEOUT_MS;
    while (Date.now() < endMs && this.child.exitCode === null) {
      const lines = this.output.filter((line) => line.startsWith(start));
      if (lines.length >= count) return lines[0] ?? '';
      await sleep(50);
    }
    throw this.#failure(`did not print "${start}" ${count} times`);
  }

  async waitForExit(): Promise<void> {
    await Promise.race([this.#closed, sleep(STEP_TIMEOUT_MS, undefined, { ref: false })]);
    if (this.child.exitCode !== 0) throw this.#failure(`has the exit code ${this.child.exitCode}`);
  }

  #failure(problem: string): Error {
    return new Error(`the shop ${problem}:\n${this.output.slice(-15).join('\n')}`);
  }
}

/** @param spans the collector's list, which grows during the story. */
export async function runOrderStory(folder: string, env: NodeJS.ProcessEnv, spans: readonly Span[]): Promise<Story> {
  const server = new ShopProcess(folder, env, ['server.mjs']);
  const processes = [server];
  try {
    const port = (await server.waitForLines('listening on')).split(' ').at(-1);
    const traceByCustomer = new Map<string, string>();
    const order = async (customer: string): Promise<void> => {
      const response = await fetch(`http://127.0.0.1:${port}/${customer}`, { method: 'POST' });
      traceByCustomer.set(customer, await response.text());
    };
    await Promise.all(Array.from({ length: CUSTOMER_COUNT }, (_, index) => order(`customer-${index}`)));
    await server.waitForLines('dead letter', CUSTOMER_COUNT);

    const command = ['node_modules/.bin/pulsework', 'dead-letters', 'redrive', '--handler', 'bill', '--yes'];
    const redrive = new ShopProcess(folder, { ...env, IS_FIXED: '1' }, command);
    processes.push(redrive);
    await redrive.waitForExit();
    await server.waitForLines('workflow failed', CUSTOMER_COUNT);

    await sleep(EXPORT_MS);
    const busySpanCount = spans.length;
    await sleep(IDLE_MS);
    const idleSpans = spans.slice(busySpanCount);

    await order('last');
    await server.waitForLines('waiting for the drain');
    server.child.kill('SIGTERM');
    await server.waitForExit();
    const lines = processes.flatMap(({ output }) => output).filter((line) => line.startsWith('{'));
    return { traceByCustomer, idleSpans, log: lines.map((line) => JSON.parse(line) as LogLine) };
  } finally {
    for (const { child } of processes) child.kill('SIGKILL');
  }
}
