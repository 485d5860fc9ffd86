// Serves the dashboard from the installed package, or from a bundle that runs without node_modules.
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { build } from 'esbuild';

const source = (load) => `
(async () => {
  const { match } = await ${load}('node:assert');
  const { Runtime, consoleLogger } = await ${load}('pulsework');
  const { embedded } = await ${load}('pulsework/embedded');
  const { dashboard } = await ${load}('pulsework/dashboard');
  const plugin = dashboard({ port: 0, token: false });
  const logger = consoleLogger({ level: 'silent' });
  const runtime = await Runtime.start({ transport: embedded(), handlers: [], plugins: [plugin], logger });
  const text = async (path) => (await fetch(plugin.url + path)).text();
  match(await text(''), /src="app.js"/);
  match(await text('app.js'), /Dead letters/);
  match(await text('app.css'), /prefers-color-scheme/);
  match(await text('licenses.txt'), /dagre.*graphlib.*preact.*uplot.*Permission is hereby granted/s);
  match(await text('api/session'), /"readOnly":false/);
  await runtime.drain();
  console.log('served');
})();`;

const run = (...args) => execFileSync(process.execPath, args, { stdio: 'inherit' });
const loader = process.argv[2];
if (loader === 'import') {
  writeFileSync('serve.mjs', source('import'));
  run('serve.mjs');
} else if (loader === 'commonjs') {
  writeFileSync('serve.cjs', source('require'));
  run('--no-experimental-require-module', 'serve.cjs');
} else {
  const format = loader.replace('-bundle', '');
  const outfile = format === 'esm' ? '../dashboard-bundle.mjs' : '../dashboard-bundle.cjs';
  const stdin = { contents: source('import'), resolveDir: '.' };
  await build({ stdin, bundle: true, minify: true, platform: 'node', format, outfile });
  run(outfile);
}
