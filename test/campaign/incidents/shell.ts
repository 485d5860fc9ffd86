// Runs commands in Bash, as an operator does.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { stripVTControlCharacters } from 'node:util';
import { minutes } from 'pulsework';

export interface CommandResult {
  readonly command: string;
  readonly code: number;
  /** On a terminal, this includes standard error. */
  readonly output: string;
}

export interface Shell {
  readonly folder: string;
  readonly env: NodeJS.ProcessEnv;
  /** Ends the commands that are still running. */
  readonly signal: AbortSignal;
}

const END_MARK = '@@exit';
const QUESTION = /y\/N\] /g;
const LIMIT_MS = minutes(5);

/** Pastes the commands into one terminal, so a failure does not stop the next command. */
export async function pasteCommands(
  commands: readonly string[],
  shell: Shell,
  answer: 'y' | 'n',
): Promise<CommandResult[]> {
  const lines = commands.flatMap((command) => [command, `echo "${END_MARK} $?"`]);
  const script = ['set -u -o pipefail', 'stty cols 200 rows 50', ...lines].join('\n');
  // `script` provides the terminal. Its end hangs up on the commands.
  const child = spawn('script', ['--quiet', '--command', 'bash -c "$PASTED"', '/dev/null'], {
    ...spawnOptionsOf({ ...shell, env: { ...shell.env, PASTED: script, SHELL: '/bin/sh' } }),
    stdio: ['pipe', 'pipe', 'ignore'],
  });
  let output = '';
  let answered = 0;
  child.stdin.on('error', () => undefined);
  child.stdout.setEncoding('utf8').on('data', (chunk: string) => {
    output += chunk;
    const asked = output.match(QUESTION)?.length ?? 0;
    if (asked > answered) child.stdin.write(`${answer}\n`);
    answered = asked;
  });
  await once(child, 'close');

  const text = stripVTControlCharacters(output).replaceAll('\r', '');
  const parts = text.split(new RegExp(`${END_MARK} (\\d+)\n`));
  if (parts.length <= 2 * commands.length) throw new Error(`these commands did not end:\n${script}\n${text}`);
  return commands.map((command, index) => ({
    command,
    output: parts[2 * index]!,
    code: Number(parts[2 * index + 1]),
  }));
}

/** Runs one command without a terminal, as a script does. */
export async function runCommand(command: string, shell: Shell): Promise<CommandResult & { readonly errors: string }> {
  const child = spawn('bash', ['-u', '-o', 'pipefail', '-c', command], {
    ...spawnOptionsOf(shell),
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let output = '';
  let errors = '';
  child.stdout.setEncoding('utf8').on('data', (chunk: string) => (output += chunk));
  child.stderr.setEncoding('utf8').on('data', (chunk: string) => (errors += chunk));
  const [code] = (await once(child, 'close')) as [number | null];
  return { command, code: code ?? -1, output, errors };
}

function spawnOptionsOf({ folder, env, signal }: Shell) {
  return { cwd: folder, env, signal, timeout: LIMIT_MS, killSignal: 'SIGKILL' } as const;
}
