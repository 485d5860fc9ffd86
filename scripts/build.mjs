// `npm run build`: compiles the source and bundles it into dist. `npm test` checks the types.
//
// Node and bundlers load the ES modules for both `import` and `require`, so a process has one copy of each class. The
// CommonJS code is for loaders that cannot require an ES module, such as Jest.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import process from 'node:process';
import { llmsText } from '../site/llms-text.mjs';
import { bundleCode } from './build/bundle-code.mjs';
import { bundleDeclarations } from './build/bundle-declarations.mjs';
import { DIST } from './build/package-layout.mjs';
import { bundleAssets } from './dashboard-assets.mjs';
import { EMIT, ROOT, runStep } from './step.mjs';

/**
 * Assets inside a module need no file paths, so they also work from CommonJS and from a user's bundle.
 * @param {string} compiled
 */
async function embedDashboardAssets(compiled) {
  const code = `export async function loadAssets() {\n  return ${JSON.stringify(await bundleAssets())};\n}\n`;
  writeFileSync(join(compiled, 'src/tools/dashboard/http/assets.js'), code);
}

rmSync(DIST, { recursive: true, force: true });
const compiled = mkdtempSync(join(tmpdir(), 'pulsework-build-'));
try {
  if (await runStep('build', [...EMIT, '--outDir', compiled])) {
    await embedDashboardAssets(compiled);
    await bundleCode(compiled);
    await bundleDeclarations(compiled);
    writeFileSync(join(ROOT, 'llms.txt'), llmsText());
  } else process.exitCode = 1;
} finally {
  rmSync(compiled, { recursive: true, force: true });
}
