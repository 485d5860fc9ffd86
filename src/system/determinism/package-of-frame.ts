// Tells which installed package a stack frame belongs to. In a bundle, only the source map knows.
import { readFileSync } from 'node:fs';
import { findSourceMap, type SourceMap } from 'node:module';
import { fileURLToPath } from 'node:url';
import { captureStack, framesOf } from './call-stack.js';

export const OWN_PACKAGE = 'pulsework';
/** Nest's logger counts as a package of its own, because other parts of Nest call the application's code. */
export const NEST_LOGGER = '@nestjs/common/services';

/** Code that is compiled at runtime can have any number of file names. */
const MAX_CACHED_FILES = 5_000;

interface FileFacts {
  readonly packageName: string | undefined;
  /** Set if the file bundles installed packages. */
  readonly bundleMap: SourceMap | undefined;
}

const factsByFile = new Map<string, FileFacts>();
let own: { readonly file: string; readonly linkedFolder: string | undefined } | undefined;

/** Returns the scope of a scoped package, and undefined for the application's code. */
export function packageOfFrame(frame: NodeJS.CallSite, file: string): string | undefined {
  const { packageName, bundleMap } = factsOf(file);
  if (bundleMap === undefined) return packageName;
  const origin = bundleMap.findOrigin(frame.getLineNumber() ?? 1, frame.getColumnNumber() ?? 1);
  return 'fileName' in origin ? packageInPath(origin.fileName) : undefined;
}

/** Whether a file holds Pulsework and other code, with no source map to tell them apart. */
export function isUnmappedBundle(file: string): boolean {
  if (file !== ownPlace().file) return false;
  const { packageName, bundleMap } = factsOf(file);
  return packageName === undefined && bundleMap === undefined;
}

function factsOf(file: string): FileFacts {
  if (factsByFile.size >= MAX_CACHED_FILES) factsByFile.clear();
  return factsByFile.getOrInsertComputed(file, readFacts);
}

function readFacts(file: string): FileFacts {
  const { linkedFolder } = ownPlace();
  const isOwn = linkedFolder !== undefined && file.startsWith(linkedFolder);
  const packageName = isOwn ? OWN_PACKAGE : packageInPath(file);
  const map = packageName === undefined ? findSourceMap(file) : undefined;
  const hasPackages = map?.payload.sources.some((source) => packageInPath(source ?? '') !== undefined) === true;
  return { packageName, bundleMap: hasPackages ? map : undefined };
}

function packageInPath(path: string): string | undefined {
  if (/(?:^|[\\/])node_modules[\\/]@nestjs[\\/]common[\\/]services[\\/]/.test(path)) return NEST_LOGGER;
  return /.*(?:^|[\\/])node_modules[\\/]([^\\/]+)/.exec(path)?.[1];
}

function ownPlace(): NonNullable<typeof own> {
  if (own !== undefined) return own;
  const file = framesOf(captureStack(1, undefined))[0]?.getFileName() ?? '';
  own = { file, linkedFolder: packageInPath(file) === undefined ? findLinkedFolder(file) : undefined };
  return own;
}

/** A linked copy of Pulsework, as in a workspace, has no `node_modules` in its path. */
function findLinkedFolder(file: string): string | undefined {
  const [folder, root] = /^(.*[\\/])(?:src|dist)[\\/]/.exec(file) ?? [];
  if (root === undefined) return undefined;
  try {
    const path = `${root.startsWith('file:') ? fileURLToPath(root) : root}package.json`;
    const { name } = JSON.parse(readFileSync(path, 'utf8')) as { readonly name?: unknown };
    return name === OWN_PACKAGE ? folder : undefined;
  } catch {
    return undefined;
  }
}
