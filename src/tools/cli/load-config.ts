// Finds and imports the config file and handler modules.
import { existsSync, readFileSync, statSync } from 'node:fs';
import { resolve } from 'node:path';
import { toError } from '../../core/base/errors.js';
import { hasHandlerDecorator } from '../../core/handler/class-kinds.js';
import type { HandlerClass, HandlerDefinition } from '../../core/handler/handler-definition.js';
import type { PulseworkConfig } from '../operations/config.js';
import { declaredEncoding } from '../../system/text-file.js';
import { CliError, EXIT } from './exit-codes.js';
import type { ProcessHost } from './host.js';
import { applicationStackFrames } from './output.js';

/** From esbuild. tsx reads only the current folder's tsconfig.json, and applies it only to the files that it includes. */
const DECORATORS_ARE_OFF_TEXT = 'only work when experimental decorators are enabled';
/** The function of esbuild that calls a standard decorator. An experimental decorator throws on its arguments. */
const STANDARD_DECORATOR_FRAME = '__decorateElement';
const DECORATORS_HINT =
  'If the file has experimental decorators, set "experimentalDecorators": true in the tsconfig.json of the current folder. If it belongs to another workspace package, also add its folder to "include" there, or import the compiled package.';

type AnyHandler = HandlerDefinition | HandlerClass;

const CONFIG_FILES = ['ts', 'mts', 'cts', 'js', 'mjs', 'cjs'].map((extension) => `pulsework.config.${extension}`);

export function findConfig(host: ProcessHost, given: string | undefined): string | undefined {
  return given ?? (host.env['PULSEWORK_CONFIG'] || CONFIG_FILES.find((name) => existsSync(resolve(host.cwd, name))));
}

export async function loadConfig(host: ProcessHost, file: string): Promise<PulseworkConfig> {
  const { withGuardedGlobals } = await import('../../system/determinism/global-guard.js');
  // A module may keep a function, as in `const { randomUUID } = require('node:crypto')`, and call it in workflow code.
  const exported = (await withGuardedGlobals(() => importExports(host, file)))['default'];
  if (exported === undefined) {
    throw new CliError(`${file} has no default export; add: export default defineConfig({ handlers })`, EXIT.usage);
  }
  const config: unknown = await (typeof exported === 'function' ? (exported as () => unknown)() : exported);
  const { defineConfig } = await import('../operations/config.js');
  return defineConfig(config as PulseworkConfig);
}

/** Every handler that the modules export, alone or in an array. */
export async function loadHandlers(host: ProcessHost, files: readonly string[]): Promise<AnyHandler[]> {
  const handlers: AnyHandler[] = [];
  for (const file of files) {
    const exports = await importExports(host, file);
    // Node does not detect every named export of a CommonJS module.
    const found = [...Object.values(exports), ...Object.values<unknown>({ ...(exports['default'] as object) })];
    if (!('handlers' in exports) && (exports['default'] as PulseworkConfig | undefined)?.handlers !== undefined) {
      throw new CliError(`${file} is a config file; pass it with --config`, EXIT.usage);
    }
    handlers.push(...found.flat().filter(isHandler));
  }
  if (handlers.length > 0) return [...new Set(handlers)];
  throw new CliError(
    `found no handlers in ${files.join(', ')}; export a result of defineHandler() or a class with @Handler`,
    EXIT.usage,
  );
}

function isHandler(value: unknown): value is AnyHandler {
  if (typeof value !== 'function') return (value as { kind?: unknown } | null | undefined)?.kind === 'handler';
  return hasHandlerDecorator(value);
}

async function importExports(host: ProcessHost, file: string): Promise<Readonly<Record<string, unknown>>> {
  const path = resolve(host.cwd, file);
  if (!existsSync(path)) throw new CliError(`${file} does not exist`, EXIT.usage);
  if (statSync(path).isFile() && declaredEncoding(readFileSync(path)) !== 'utf-8') {
    throw new CliError(`${file} is UTF-16, which Node cannot import; save it as UTF-8`, EXIT.usage);
  }
  try {
    const exports = await host.importModule(path);
    const compiled = exports['default'] as Readonly<Record<string, unknown>> | null | undefined;
    return compiled?.['__esModule'] === true ? compiled : exports;
  } catch (thrown) {
    if (thrown instanceof CliError) throw thrown;
    const { message, stack = '' } = toError(thrown);
    const isFromDecorator = message.includes(DECORATORS_ARE_OFF_TEXT) || stack.includes(STANDARD_DECORATOR_FRAME);
    const hints = isFromDecorator ? [DECORATORS_HINT] : [];
    const lines = [`cannot load ${file}: ${message}`, ...hints, ...applicationStackFrames(stack)];
    throw new CliError(lines.join('\n'), EXIT.usage);
  }
}
