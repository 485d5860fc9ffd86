// A service written against release 561143c6. It runs the service of ee226efd with the same arguments, and then
// `worker.ts`, which adds what was new. Do not adapt it to later releases.
import { spawnSync } from 'node:child_process';

const PART_COUNT = 6;
const { argv, env, execArgv, execPath } = process;
const isEarlierPart = [
  'IS_ADDED_HALF',
  'IS_LATEST_PART',
  'IS_PART_58A041DA',
  'IS_PART_5931A704',
  'IS_PART_2BF3BEAE',
  'PART_OF_EE226EFD',
].some((name) => env[name] !== undefined);

// Each part of `write` ends with a kill, so each needs its own process. The earlier services start theirs too.
if (argv[2] === 'write' && !isEarlierPart) {
  if (env['PART_OF_561143C6'] !== undefined) await import('./worker.js');
  for (let part = 0; part < PART_COUNT; part++) {
    const options = { env: { ...env, PART_OF_561143C6: String(part) }, encoding: 'utf8' } as const;
    const { signal, stderr } = spawnSync(execPath, [...execArgv, ...argv.slice(1)], options);
    if (signal !== 'SIGKILL') throw new Error(stderr);
  }
}
console.log('{ "earlier":');
await import('../1.7.0/service.js');
const { report } = await import('./worker.js');
console.log(`, "added": ${JSON.stringify(report, undefined, 2)} }`);
