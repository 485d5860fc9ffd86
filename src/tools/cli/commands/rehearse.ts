// `pulsework rehearse`: reports what a deploy would do. The application is loaded in a child process, which is replaced
// if a workflow hangs or crashes it.
import { Option, type Command } from 'commander';
import { toError } from '../../../core/base/errors.js';
import type { Rehearsal, RehearsalProgress } from '../../operations/rehearse/base/types.js';
import type { ScanState } from '../../operations/rehearse/workflows/workflow-scan.js';
import { limitHeapGrowth } from '../../../system/heap-growth.js';
import { collectValues, parsePointInTime, parsePositiveInteger } from '../arguments.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT, exitCodeOf, type ExitCode } from '../exit-codes.js';
import type { ParentProcess } from '../host.js';
import { printRehearsal, showRehearsalProgress } from '../rehearsal-output.js';
import { reportReplaysTo, watchReplays } from '../replay-watchdog.js';

interface RehearseFlags {
  readonly config?: string;
  readonly namespace?: string;
  readonly url?: string;
  readonly sample?: number;
  readonly since?: Date;
  readonly accept?: readonly string[];
  readonly strict?: boolean;
  readonly supervised?: boolean;
}

interface ChildMessage {
  readonly progress?: RehearsalProgress;
  readonly rehearsal?: Rehearsal;
  readonly failure?: { readonly message: string; readonly exitCode: ExitCode };
}

/** Replays leave much garbage, so a tighter limit costs speed. A looser one takes a rehearsal on SQLite past 300 MB. */
const HEAP_GROWTH_PERCENT = 75;

export function addRehearseCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'rehearse', {
      description: 'Report what would happen if this code took over now, without changing anything.',
      examples: [
        'PULSAR_ADMIN_URL=http://broker:8080 pulsework rehearse',
        'pulsework rehearse --strict --since 15m --json',
      ],
    })
    .option(
      '--sample <count>',
      'the most waiting and recent messages to decode per topic (default: 10000)',
      parsePositiveInteger,
    )
    .option('--since <time>', 'where the recent messages begin, as an age or a time (default: 24h)', parsePointInTime)
    .option('--strict', 'also fail on warnings that are not accepted')
    .option('--accept <name>', 'accept the findings that offer this name; can be repeated', collectValues)
    .addOption(new Option('--supervised').hideHelp())
    .action(async (flags: RehearseFlags) => {
      const { parent } = cli.host;
      if (flags.supervised === true && parent !== undefined) return rehearseForParent(cli, parent, flags);
      const rehearsal = await rehearseInChildren(cli, flags);
      cli.printResult(rehearsal, () => printRehearsal(cli.out, rehearsal));
      if (!rehearsal.ok) {
        cli.exitCode = rehearsal.findings.some(({ check }) => check === 'connection') ? EXIT.connection : EXIT.failed;
      }
    });
}

async function rehearseInChildren({ host, out, interruptSignal }: Cli, flags: RehearseFlags): Promise<Rehearsal> {
  const { config, namespace, url, sample, since, strict, accept = [] } = flags;
  const args = Object.entries({ config, namespace, url, sample, since: since?.toISOString() }).flatMap(
    ([name, value]) => (value === undefined ? [] : `--${name}=${value}`),
  );
  args.push(...accept.map((name) => `--accept=${name}`), ...(strict === true ? ['--strict'] : []));
  for (let resumeFrom: ScanState | undefined; ;) {
    // What the application prints must not mix with the report.
    const child = host.fork(['rehearse', '--supervised', ...args], {}, 'stderr');
    const kill = (): void => void child.kill('SIGKILL');
    let result: ChildMessage = {};
    interruptSignal.addEventListener('abort', kill);
    child.on('message', (message: ChildMessage | null) => {
      if (message?.progress !== undefined) showRehearsalProgress(out, message.progress);
      if ((message?.rehearsal ?? message?.failure) !== undefined) result = message ?? {};
    });
    child.send({ resumeFrom }, () => undefined);
    resumeFrom = await watchReplays(child);
    interruptSignal.removeEventListener('abort', kill);
    interruptSignal.throwIfAborted();
    if (result.rehearsal !== undefined) return result.rehearsal;
    if (result.failure !== undefined) throw new CliError(result.failure.message, result.failure.exitCode);
    if (resumeFrom === undefined) {
      throw new CliError(`the rehearsal ended without a result (${child.signalCode ?? `exit code ${child.exitCode}`})`);
    }
  }
}

async function rehearseForParent(
  cli: Cli,
  parent: ParentProcess,
  { sample, since, accept, strict }: RehearseFlags,
): Promise<void> {
  const send = (message: ChildMessage): Promise<void> => parent.send(message);
  limitHeapGrowth(HEAP_GROWTH_PERCENT);
  try {
    const { resumeFrom } = (await parent.receive()) as { readonly resumeFrom?: ScanState };
    const { rehearseSupervised } = await import('../../operations/rehearse/rehearse.js');
    const onProgress = (progress: RehearsalProgress): void => void send({ progress });
    const options = { sample, since, accept, strict, onProgress };
    const config = await cli.loadApplication();
    const transport = await cli.transport();
    await send({
      rehearsal: await rehearseSupervised(config, transport, options, reportReplaysTo(parent, resumeFrom)),
    });
  } catch (error) {
    const { message, stack = message } = toError(error);
    const isDebug = cli.host.env['PULSEWORK_LOG_LEVEL'] === 'debug';
    await send({ failure: { message: isDebug ? stack : message, exitCode: exitCodeOf(error) } });
  }
}
