// Imports application code. TypeScript is compiled by the optional `tsx` package.
import { pathToFileURL } from 'node:url';
import { CliError, EXIT } from './exit-codes.js';

let registered: Promise<void> | undefined;

export async function importModule(path: string): Promise<Readonly<Record<string, unknown>>> {
  if (/\.[cm]?tsx?$/.test(path)) await (registered ??= registerTypeScript());
  return (await import(pathToFileURL(path).href)) as Readonly<Record<string, unknown>>;
}

async function registerTypeScript(): Promise<void> {
  const [esm, commonJs] = await Promise.all([import('tsx/esm/api'), import('tsx/cjs/api')]).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code !== 'ERR_MODULE_NOT_FOUND') throw error;
    throw new CliError(
      'loading TypeScript needs the tsx package; run "npm install tsx" or pass compiled files',
      EXIT.usage,
    );
  });
  commonJs.register();
  esm.register();
}
