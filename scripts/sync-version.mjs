// `npm version` runs this to copy the new version from package.json into the source.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from './step.mjs';

const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
const path = join(ROOT, 'src/core/base/version.ts');
writeFileSync(path, readFileSync(path, 'utf8').replace(/'.*';/, `'${version}';`));
