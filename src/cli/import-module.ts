// Imports application code. TypeScript is compiled by the optional `tsx` package.
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, sep } from 'node:path';
import { pathToFileURL } from 'node:url';
import { CliError, EXIT } from './exit-codes.js';
import { readManifest } from './manifest.js';

let loaderRegistration: Promise<void> | undefined;

export async function importModule(path: string): Promise<Readonly<Record<string, unknown>>> {
  if (/\.[cm]?tsx?$/.test(path)) await (loaderRegistration ??= registerTypeScript(path));
  // With tsx's hooks, a CommonJS file that is loaded by import() cannot require an ES module.
  if (path.endsWith('.cts') || (/\.tsx?$/.test(path) && !isModulePackage(dirname(path))))
    return { default: createRequire(path)(path) as unknown };
  return (await import(pathToFileURL(path).href)) as Readonly<Record<string, unknown>>;
}

function isModulePackage(folder: string): boolean {
  if (existsSync(join(folder, 'package.json'))) return readManifest(folder).type === 'module';
  return folder !== dirname(folder) && isModulePackage(dirname(folder));
}

async function registerTypeScript(path: string): Promise<void> {
  const [esm, commonJs] = await Promise.all([import('tsx/esm/api'), import('tsx/cjs/api')]).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_MODULE_NOT_FOUND') throw error;
    throw new CliError(
      'loading TypeScript needs the tsx package; run "npm install tsx" or pass compiled files',
      EXIT.usage,
    );
  });
  // Every config imports these, and a module costs three times as much once it has to pass through tsx's hooks.
  await Promise.all([import('../index.js'), import('../operations.js')]);
  // oxlint-disable-next-line typescript/no-deprecated -- tsx installs its CommonJS hook here
  const { extensions } = createRequire(path);
  const native = extensions['.js'];
  commonJs.register();
  const compiling = extensions['.js'];
  // tsx would convert required ES modules to CommonJS, which loads a second copy of Pulsework.
  extensions['.js'] = (module, file): unknown =>
    (file.includes(`${sep}node_modules${sep}`) && /\.[cm]?js$/.test(file) ? native : compiling)(module, file);
  esm.register();
}
