// A service written against release a15108ca. It runs the service of 561143c6 with the same arguments, and then
// `worker.ts`, which adds its own runs. Do not adapt it to later releases.
import { spawnSync } from 'node:child_process';

const { argv, env, execArgv, execPath } = process;
const isEarlierPart = [
  'IS_ADDED_HALF',
  'IS_LATEST_PART',
  'IS_PART_58A041DA',
  'IS_PART_5931A704',
  'IS_PART_2BF3BEAE',
  'PART_OF_EE226EFD',
  'PART_OF_561143C6',
].some((name) => env[name] !== undefined);

// Each part of `write` ends with a kill, so each needs its own process. The earlier services start theirs too.
if (argv[2] === 'write' && !isEarlierPart) {
  if (env['IS_PART_A15108CA'] === 'true') await import('./worker.js');
  const options = { env: { ...env, IS_PART_A15108CA: 'true' }, encoding: 'utf8' } as const;
  const { signal, stderr } = spawnSync(execPath, [...execArgv, ...argv.slice(1)], options);
  if (signal !== 'SIGKILL') throw new Error(stderr);
}
console.log('{ "earlier":');
await import('../1.8.0/service.js');
const { report } = await import('./worker.js');
console.log(`, "added": ${JSON.stringify(report, undefined, 2)} }`);
