#!/usr/bin/env node
// The `pulsework` program.
import { fork } from 'node:child_process';
import process from 'node:process';
import { fileURLToPath } from 'node:url';
import { toError } from '../../core/base/errors.js';
import { systemProcessSignals } from '../../system/process-signals.js';
import { findNodeProblem } from '../../system/supported-node.js';
import { DEV_PROGRAM_ARGUMENT, runDevProgram } from './dev/dev-program.js';
import { DEV_SPARE_ARGUMENT } from './dev/dev-spare.js';
import { loadEnvFile } from './env-file.js';
import { EXIT } from './exit-codes.js';
import type { ProcessHost } from './host.js';
import { importModule } from './import-module.js';
import { main } from './main.js';
import { handleProcessEvents } from './process-events.js';

const { env, stdin, stdout, stderr } = process;
const nodeProblem = findNodeProblem();
if (nodeProblem !== undefined) await refuseToStart(nodeProblem);

// A child reads .env itself, so that it sees later edits.
const inheritedEnv = { ...env };
if (process.argv[2] === DEV_SPARE_ARGUMENT) {
  const [, path = ''] = process.argv.splice(2, 2);
  const { waitAsSpare } = await import('./dev/spare-process.js');
  await waitAsSpare(process, path);
}
try {
  await loadEnvFile(env, (message) => stderr.write(`warning: ${message}\n`));
} catch (error) {
  await refuseToStart(toError(error).message);
}

const [, , first, devProgram] = process.argv;
if (first === DEV_PROGRAM_ARGUMENT && devProgram !== undefined) await runDevProgram(process, devProgram);
else await runCommand(process.argv.slice(2));

async function refuseToStart(message: string): Promise<never> {
  await new Promise((resolve) => stderr.write(`error: ${message}\n`, resolve));
  process.exit(EXIT.usage);
}

async function runCommand(commandLine: readonly string[]): Promise<never> {
  if (process.send !== undefined) {
    // Ctrl-C also reaches the child directly. A repeated SIGINT counts once, but a SIGTERM would skip the drain.
    const stop = (): unknown => process.emit('SIGINT') || process.exit(EXIT.interrupted);
    if (process.connected) process.once('disconnect', stop);
    else stop();
  }

  const programPath = fileURLToPath(import.meta.url);
  const host: ProcessHost = {
    ...handleProcessEvents(process),
    cwd: process.cwd(),
    env,
    setVariable: (name, value) => void (env[name] = value),
    stdin,
    stdout,
    stderr,
    signals: systemProcessSignals,
    programPath,
    nodeOptions: [...process.execArgv, inheritedEnv['NODE_OPTIONS'] ?? ''],
    importModule,
    fork: (args, added, output) =>
      fork(programPath, args, {
        env: { ...inheritedEnv, ...added },
        stdio: ['ignore', output === 'stderr' ? 2 : 1, 2, 'ipc'],
      }),
    parent: process.send && {
      send: (message) => new Promise((resolve) => process.send?.(message, () => resolve())),
      receive: () => new Promise((resolve) => process.once('message', resolve)),
    },
  };
  const exitCode = await main(commandLine, host);
  await Promise.all([stdout, stderr].map((stream) => new Promise((resolve) => stream.write('', resolve))));
  // The application's config may have opened pools or timers that would keep the process alive.
  process.exit(exitCode);
}
