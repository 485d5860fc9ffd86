// Rewrites the entry points in package.json from their `default` targets. Run it after adding an entry point.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './step.mjs';

const path = join(ROOT, 'package.json');
const manifest = JSON.parse(readFileSync(path, 'utf8'));
const withTypes = (file) => ({ types: file.replace(/\.js$/, '.d.ts'), default: file });

// TypeScript 5 ignores `exports` with `module: commonjs`, and reads `types` and `typesVersions` instead.
manifest.typesVersions = { '*': {} };
for (const [name, { default: file }] of Object.entries(manifest.exports)) {
  if (file === undefined) continue;
  const commonJs = withTypes(file.replace('./dist/', './dist/cjs/'));
  // Bundlers match `module` and Node matches `module-sync`.
  const require = { types: commonJs.types, module: file, 'module-sync': file, default: commonJs.default };
  manifest.exports[name] = { require, ...withTypes(file) };
  if (name === '.') Object.assign(manifest, { main: commonJs.default, types: commonJs.types });
  else manifest.typesVersions['*'][name.slice(2)] = [commonJs.types];
}
writeFileSync(path, `${JSON.stringify(manifest, undefined, 2)}\n`);
