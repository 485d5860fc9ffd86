// An esbuild plugin that resolves `pulsework` to a built or installed package, to test a release instead of this checkout.
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type { Plugin } from 'esbuild';

export function otherPackage(folder: string): Plugin {
  const manifest = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as {
    readonly exports: Readonly<Record<string, { readonly default: string }>>;
  };
  return {
    name: 'other-package',
    setup: (bundler) =>
      bundler.onResolve({ filter: /^pulsework(\/|$)/ }, ({ path }) => ({
        path: resolve(folder, manifest.exports[path.replace('pulsework', '.')]!.default),
        external: true,
      })),
  };
}
