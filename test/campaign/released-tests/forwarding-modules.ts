// Replaces the source of an extracted release with modules that forward to this checkout, so that none of its code runs.
import { existsSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { basename, join, sep } from 'node:path';
import { build } from 'esbuild';
import { ROOT } from '../../support/repository-root.js';

/** The start of the error of a test that calls an internal function which no longer exists. */
export const REMOVED_INTERNAL = 'this checkout no longer has the internal';

/** Packs the package. A build of the forwarding modules would write JavaScript beside this checkout's source. */
const PACKING_MODULE = 'test/consumer/consumer-lab.ts';

/** The names of the values that each module exports, by its path in the checkout. */
type ExportsByModule = ReadonlyMap<string, readonly string[]>;

/** @returns the names of the values that the release's entry points export */
export async function forwardToThisCheckout(release: string): Promise<ReadonlySet<string>> {
  const [released, current] = await Promise.all([exportsByModule(release), exportsByModule(ROOT)]);
  const entries = entryPointsOf(release);
  for (const [path, names] of released) {
    const kept = current.get(path);
    const source = readFileSync(join(release, path), 'utf8');
    // A missing export of an entry point is a break, so its tests must fail.
    const missing = entries.includes(path) ? [] : names.filter((name) => kept?.includes(name) !== true);
    const lines = missing.map((name) => {
      const home = findHome(name, path, current);
      return home === undefined ? standInFor(name, source) : `export { ${name} } from ${specifierOf(home)};`;
    });
    // The package declares that it has no side effects, so a bundler drops a static import of a program, and does not
    // initialise every module behind an `export *`.
    const forward = source.startsWith('#!')
      ? `await import(${specifierOf(path)});`
      : `export { ${kept?.join(', ')} } from ${specifierOf(path)};`;
    writeFileSync(join(release, path), [kept ? forward : 'export {};', ...lines].join('\n'));
  }
  if (existsSync(join(release, PACKING_MODULE))) {
    writeFileSync(join(release, PACKING_MODULE), `export * from ${specifierOf(PACKING_MODULE)};`);
  }
  return new Set(entries.flatMap((path) => released.get(path) ?? []));
}

const specifierOf = (path: string) => JSON.stringify(join(ROOT, path));

/** A removed constant keeps its value, because a test that only reads it would otherwise fail in a misleading way. */
function standInFor(name: string, source: string): string {
  const constant = new RegExp(`^export const ${name} = (?:'[^']*'|[\\d_]+);$`, 'm').exec(source)?.[0];
  if (constant !== undefined) return constant;
  const fail = `throw new Error('${REMOVED_INTERNAL} ${name}');`;
  const isCollection = new RegExp(`^export const ${name}: Weak(?:Map|Set)<`, 'm').test(source);
  if (isCollection) return `export const ${name} = new Proxy({}, { get() { ${fail} } });`;
  return `export function ${name}() { ${fail} }`;
}

/** Follows an export that has moved to another file. The same name in another part of the source is something else. */
function findHome(name: string, formerPath: string, current: ExportsByModule): string | undefined {
  const homes = [...current].flatMap(([path, names]) => (names.includes(name) ? [path] : []));
  const isNear = (path: string) => [formerPath.split(sep)[1], 'core'].includes(path.split(sep)[1]);
  return homes.find((path) => basename(path) === basename(formerPath)) ?? homes.find(isNear);
}

function entryPointsOf(checkout: string): string[] {
  const { exports } = JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8')) as {
    exports: Record<string, string | { default: string }>;
  };
  return Object.values(exports).flatMap((target) =>
    typeof target === 'string' ? [] : target.default.replace(/^\.\/dist\/(.*)\.js$/, '$1.ts'),
  );
}

async function exportsByModule(checkout: string): Promise<ExportsByModule> {
  const entryPoints = ['src', 'decorators'].flatMap((folder) =>
    readdirSync(join(checkout, folder), { recursive: true, encoding: 'utf8' })
      .filter((path) => path.endsWith('.ts') && !path.endsWith('.d.ts'))
      .map((path) => join(folder, path)),
  );
  const { metafile } = await build({
    absWorkingDir: checkout,
    entryPoints,
    outdir: 'unwritten',
    format: 'esm',
    write: false,
    metafile: true,
    logLevel: 'silent',
  });
  return new Map(Object.values(metafile.outputs).map(({ entryPoint = '', exports }) => [entryPoint, exports]));
}
