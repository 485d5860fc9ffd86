// The compression codecs in an application that is bundled into one file.
import { execFile } from 'node:child_process';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { expect, it, onTestFinished } from 'vitest';
import { ROOT } from '../../../../../architecture/source-files.js';

it.each([
  ['esm', 'worker.mjs'],
  ['cjs', 'worker.cjs'],
] as const)('every compression codec works in a single-file %s bundle', async (format, file) => {
  const folder = await mkdtemp(join(tmpdir(), 'pulsework-bundle-'));
  onTestFinished(() => rm(folder, { recursive: true }));
  const contents = `
    export { Runtime } from './src/index.js';
    export { wire } from './src/wire.js';
    import { decompress, loadCodec } from './src/pulsar/client/protocol/compression.js';
    Promise.all([1, 2, 3, 4].map(loadCodec)).then((codecs) => {
      console.log(codecs.map((codec) => decompress(codec, codec.compress(Buffer.from('ok')), 2)).join());
    });`;
  await build({
    stdin: { contents, resolveDir: ROOT },
    bundle: true,
    platform: 'node',
    format,
    outfile: join(folder, file),
  });

  const output = await promisify(execFile)(process.execPath, [file], { cwd: folder });

  expect(output).toEqual({ stdout: 'ok,ok,ok,ok\n', stderr: '' });
});
