// Only the dashboard entry point loads the dashboard server.
import { build } from 'esbuild';
import { expect, it } from 'vitest';
import { ROOT, filesUnder } from '../../architecture/source-files.js';

it('no other entry point, including the CLI, loads the dashboard code', async () => {
  const entryPoints = filesUnder('src', 'decorators').filter((path) =>
    /^\w+\/(tools\/cli\/bin|[\w-]+)\.ts$/.test(path),
  );
  const { metafile } = await build({
    absWorkingDir: ROOT,
    entryPoints,
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    packages: 'external',
    outdir: 'unused',
    write: false,
    metafile: true,
    logLevel: 'silent',
  });
  const loadsDashboard = (entry: string): boolean => {
    const loaded = new Set([entry]);
    for (const file of loaded) {
      for (const { path, kind } of metafile.inputs[file]?.imports ?? []) {
        if (kind !== 'dynamic-import') loaded.add(path);
      }
    }
    return [...loaded].some((path) => path.startsWith('src/tools/dashboard/'));
  };

  expect(entryPoints).toContain('src/tools/cli/bin.ts');
  expect(entryPoints.filter(loadsDashboard)).toEqual(['src/dashboard.ts']);
});
