// A Vite plugin that makes tests import the unpacked package instead of the source.
//
// Tests also import internal modules. Their exports come from the package's chunks too, because a second copy of a class
// would fail `instanceof`. Only a name that no chunk exports comes from the source.
import { readFileSync, readdirSync } from 'node:fs';
import { dirname, join, relative, resolve, sep } from 'node:path';
import type { Plugin } from 'vitest/config';
import { ROOT } from '../repository-root.js';
import { resolveInPackage } from './packed-package.js';

const PREFIX = '\0packed:';
const DECLARATION = String.raw`(?:async function\*?|function\*?|(?:abstract )?class|const|let|var) ([\w$]+)`;
/** The bundler writes the path of each module in a comment above its code. */
const MODULE = /^\/\/ (\S+\.js)\n(.*?)(?=^\/\/ \S+\.js$|^export \{)/gms;

interface BundledModule {
  readonly chunk: string;
  /** The chunk's name for each declaration of the module that it exports. */
  readonly exportedAs: ReadonlyMap<string, string>;
}

export function packagePlugin(packageFolder: string): Plugin {
  // The package does not exist yet when the config loads.
  let modules: ReadonlyMap<string, BundledModule> | undefined;
  return {
    name: 'packed-package',
    enforce: 'pre',
    resolveId(specifier, importer = '') {
      const file = resolveInPackage(packageFolder, specifier, importer);
      if (file !== undefined || !specifier.startsWith('.')) return file;
      const path = relative(ROOT, resolve(dirname(importer), specifier)).replaceAll(sep, '/');
      if (!/^(?:src|decorators)\//.test(path)) return undefined;
      modules ??= readBundledModules(join(packageFolder, 'dist'));
      return modules.has(path) ? PREFIX + path : undefined;
    },
    load(id) {
      if (!id.startsWith(PREFIX)) return undefined;
      const path = id.slice(PREFIX.length);
      return reExports(join(ROOT, path.replace(/\.js$/, '.ts')), modules!.get(path)!);
    },
  };
}

function reExports(source: string, { chunk, exportedAs }: BundledModule): string {
  const text = readFileSync(source, 'utf8');
  const names = new Set(captures(text, new RegExp(`^export ${DECLARATION}`, 'gm')));
  const bundled = [...names].flatMap((name) => (exportedAs.has(name) ? [`${exportedAs.get(name)!} as ${name}`] : []));
  const needsSource = bundled.length < names.size || /^export [{*]/m.test(text);
  const rest = needsSource ? `export * from ${JSON.stringify(source)};` : '';
  return `export { ${bundled.join(', ')} } from ${JSON.stringify(chunk)};\n${rest}`;
}

/** The bundler adds `$1` to a name that a chunk already has. */
function readBundledModules(dist: string): ReadonlyMap<string, BundledModule> {
  const modules = new Map<string, BundledModule>();
  for (const file of readdirSync(dist, { recursive: true, encoding: 'utf8' })) {
    if (!file.endsWith('.js') || file.startsWith(`cjs${sep}`)) continue;
    const chunk = join(dist, file);
    const text = readFileSync(chunk, 'utf8');
    const entries = captures(text, /^export \{ (.*) \};$/gm).flatMap((list) => list.split(', '));
    const exported = new Map(entries.map((entry) => entry.split(' as ')).map((names) => [names[0]!, names.at(-1)!]));
    for (const [, path, code] of text.matchAll(MODULE)) {
      const names = captures(code!, new RegExp(`^${DECLARATION}`, 'gm')).filter((name) => exported.has(name));
      const exportedAs = new Map(names.map((name) => [name.replace(/\$\d+$/, ''), exported.get(name)!]));
      if (exportedAs.size > 0) modules.set(path!, { chunk, exportedAs });
    }
  }
  if (modules.size === 0) throw new Error(`the chunks in ${dist} name no modules; check the bundler's output`);
  return modules;
}

function captures(text: string, pattern: RegExp): string[] {
  return [...text.matchAll(pattern)].map(([, captured]) => captured!);
}
