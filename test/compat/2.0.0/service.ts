// A service written against release 1ae537ed. It runs the service of 561143c6 with the same arguments, and then
// `worker.ts`, which adds what was new. Change it only to take an upgrade step.
// The service of a15108ca waits for endings that only its own release reaches.
import { spawnSync } from 'node:child_process';

const { argv, env, execArgv, execPath } = process;

env['LISTS_EVERY_PATCH'] = 'true';

// Each part of `write` ends with a kill, so each needs its own process. The earlier services start theirs too.
if (argv[2] === 'write') {
  if (env['PART_OF_1AE537ED'] === 'added') await import('./worker.js');
  if (env['PART_OF_1AE537ED'] === undefined) {
    const options = { env: { ...env, PART_OF_1AE537ED: 'added' }, encoding: 'utf8' } as const;
    const { signal, stderr } = spawnSync(execPath, [...execArgv, ...argv.slice(1)], options);
    if (signal !== 'SIGKILL') throw new Error(stderr);
    env['PART_OF_1AE537ED'] = 'earlier';
  }
}
console.log('{ "earlier":');
await import('../1.8.0/service.js');
const { report } = await import('./worker.js');
console.log(`, "added": ${JSON.stringify(report, undefined, 2)} }`);
