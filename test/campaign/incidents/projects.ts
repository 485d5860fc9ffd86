// The folders in which drills run their commands. They share one installation of the packed package.
import { chmodSync, cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { build, transform } from 'esbuild';
import installPackedPackage from '../../support/package/global-setup.js';
import { packageFolderOfRun } from '../../support/package/packed-package.js';
import { installAdminTool } from '../../support/servers/real-pulsar/admin-tool/admin-tool.js';
import { sectionsOf } from './page.js';

const PACKAGE = packageFolderOfRun();
const MODULES = dirname(PACKAGE);
const HOME = dirname(MODULES);
const COMPILER_OPTIONS = { format: 'esm', tsconfigRaw: { compilerOptions: { experimentalDecorators: true } } } as const;

/** Has `pulsework` and `pulsar-admin`. */
export const TOOLS = join(MODULES, '.bin');

/** @param built the folder of a build to use instead of packing this checkout */
export async function installTools(built: string | undefined): Promise<void> {
  if (built === undefined) {
    await installPackedPackage();
  } else {
    for (const part of ['package.json', 'dist']) cpSync(join(built, part), join(PACKAGE, part), { recursive: true });
  }
  const program = join(PACKAGE, 'dist/src/cli/bin.js');
  chmodSync(program, 0o755);
  mkdirSync(TOOLS);
  symlinkSync(program, join(TOOLS, 'pulsework'));
  await installAdminTool(TOOLS);
}

export function removeProjects(): void {
  rmSync(HOME, { recursive: true, force: true });
}

/** Returns a new folder with the service as its config, and with the named samples of the page. */
export async function createProject(service: URL, page: string): Promise<string> {
  const folder = mkdtempSync(join(HOME, 'project-'));
  writeFileSync(join(folder, 'package.json'), '{ "type": "module" }');
  symlinkSync(MODULES, join(folder, 'node_modules'));
  await build({
    ...COMPILER_OPTIONS,
    entryPoints: [fileURLToPath(service)],
    outfile: join(folder, 'pulsework.config.mjs'),
    bundle: true,
    packages: 'external',
    platform: 'node',
  });
  await writeSamples(folder, page);
  return folder;
}

/** Compiles each sample that begins with a comment such as `// billing.ts`. */
export async function writeSamples(folder: string, page: string): Promise<void> {
  for (const { code } of sectionsOf(page).flatMap(({ blocks }) => blocks)) {
    const name = /^\/\/ ([\w-]+)\.ts\n/.exec(code)?.[1];
    if (name === undefined) continue;
    const compiled = await transform(code, { ...COMPILER_OPTIONS, loader: 'ts' });
    writeFileSync(join(folder, `${name}.mjs`), compiled.code);
  }
}
