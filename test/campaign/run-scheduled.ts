// Runs several campaigns in turn, and sums up their failures. Each has its own process, because campaigns keep their
// totals in modules, and a crash or a hang of one must not affect the next.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { performance } from 'node:perf_hooks';
import { createInterface } from 'node:readline';
import { ROOT } from '../support/repository-root.js';
import { campaignCommand } from './campaign.js';
import { REPLAY_PREFIX } from './run-campaign.js';

export interface ScheduledRequest {
  /** The arguments for Node that start the campaign command. */
  readonly program: readonly string[];
  readonly argumentLists: readonly (readonly string[])[];
  /** Ends a process that blocks its event loop, which the limit of a run cannot do. @default no limit */
  readonly timeoutMs?: number | undefined;
  readonly report: (line: string) => void;
}

/** Returns whether every campaign passed. A campaign that cannot run on this machine has not passed. */
export async function runScheduled(request: ScheduledRequest): Promise<boolean> {
  const { argumentLists, report } = request;
  const startedMs = performance.now();
  const failures: string[][] = [];
  for (const [index, args] of argumentLists.entries()) {
    report(`\n[${index + 1}/${argumentLists.length}] ${campaignCommand(args)}`);
    const { exit, replays } = await runProcess(request, args);
    if (exit === 0) continue;
    const commands = replays.length > 0 ? replays : [campaignCommand(args)];
    failures.push([`${args[0]} ${describeExit(exit)}. Repeat it with:`, ...commands.map((command) => `  ${command}`)]);
  }

  const seconds = Math.round((performance.now() - startedMs) / 1_000);
  report(`\n${argumentLists.length - failures.length} passed, ${failures.length} failed, ${seconds} s`);
  for (const line of failures.flat()) report(line);
  return failures.length === 0;
}

interface ProcessResult {
  /** The exit code, or the signal that ended the process. */
  readonly exit: number | string;
  /** The commands that repeat its failed runs. */
  readonly replays: readonly string[];
}

async function runProcess(
  { program, timeoutMs, report }: ScheduledRequest,
  args: readonly string[],
): Promise<ProcessResult> {
  const child = spawn(process.execPath, [...program, ...args], {
    cwd: ROOT,
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: timeoutMs,
    killSignal: 'SIGKILL',
  });
  const replays: string[] = [];
  createInterface({ input: child.stdout }).on('line', (line) => {
    report(line);
    if (line.startsWith(REPLAY_PREFIX)) replays.push(line.slice(REPLAY_PREFIX.length));
  });
  await once(child, 'close');
  return { exit: child.exitCode ?? String(child.signalCode), replays };
}

function describeExit(exit: number | string): string {
  if (typeof exit === 'string') return `was ended by ${exit}`;
  return exit === 2 ? 'could not start' : 'failed';
}
