// Records the stored data and the reports of a release: npx tsx test/compat/record.ts CHECKOUT
// CHECKOUT is a checkout of the release with its dependencies installed. Needs PostgreSQL's binaries.
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { bundledProgram } from '../support/process/bundled-program.js';
import { PostgresServer } from '../support/servers/postgres/postgres-server.js';
import { DUMP_FILE, DUMP_SCHEMA, RELEASES, archive, releaseFile } from './stored-data.js';

const checkout = resolve(process.argv[2] ?? '.');
const head = execFileSync('git', ['rev-parse', 'HEAD'], { cwd: checkout, encoding: 'utf8' });
const release = RELEASES.find((commit) => head.startsWith(commit));
if (release === undefined) throw new Error(`${checkout} is not a checkout of ${RELEASES.join(' or ')}`);

// Keeps the name and the paths of this machine out of the data.
const anonymous = `import os from 'node:os'; import m from 'node:module'; os.hostname = () => 'worker-1'; m.syncBuiltinESMExports(); Error.stackTraceLimit = 0;`;
const service = [
  '--import',
  `data:text/javascript,${anonymous}`,
  ...(await bundledProgram(releaseFile(release, 'service.ts'), join(checkout, 'tsconfig.json'))),
];
const options = {
  encoding: 'utf8',
  maxBuffer: Infinity,
  env: { ...process.env, PULSEWORK_LOG_LEVEL: 'silent', IS_RECORDING: 'true' },
} as const;

const server = await PostgresServer.start();
try {
  for (const database of ['sqlite', 'postgres'] as const) {
    const dir = mkdtempSync(join(tmpdir(), 'pulsework-compat-'));
    const args = database === 'postgres' ? [dir, server.url, DUMP_SCHEMA] : [dir];
    const { signal, stderr } = spawnSync(process.execPath, [...service, 'write', ...args], options);
    if (signal !== 'SIGKILL') throw new Error(stderr);
    if (database === 'postgres') {
      const dump = execFileSync('pg_dump', ['--inserts', '--no-owner', '-n', `${DUMP_SCHEMA}*`, server.url], options);
      writeFileSync(join(dir, DUMP_FILE), dump.replace(/^(\\|--).*\n/gm, ''));
    }
    archive(release, dir, database);
    writeFileSync(
      releaseFile(release, `${database}-report.json`),
      execFileSync(process.execPath, [...service, 'resume', ...args], options),
    );
    rmSync(dir, { recursive: true });
  }
} finally {
  await server.stop();
}
