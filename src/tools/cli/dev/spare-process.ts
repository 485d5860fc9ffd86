// The next worker of `pulsework dev`. It loads libraries while the current worker runs, and none of the application's files.
import { once } from 'node:events';
import { join } from 'node:path';
import { withGuardedGlobals } from '../../../system/determinism/global-guard.js';
import { loadStepAnalysis } from '../../../workflow/define/step-mutations.js';
import { SPARE_MESSAGES } from './dev-spare.js';
import { loadEnvFile } from '../env-file.js';
import { EXIT } from '../exit-codes.js';
import { prepareImport } from '../import-module.js';
import { LoadedFiles } from './loaded-files.js';

/**
 * The libraries of a new project that are as safe to load early as those in `import-module.ts`, but that a short command
 * may not need. `pg` is left out, because the application may instrument it first.
 */
const LIBRARIES = [
  '@opentelemetry/api',
  '@opentelemetry/context-async-hooks',
  '@opentelemetry/core',
  '@opentelemetry/exporter-prometheus',
  '@opentelemetry/exporter-trace-otlp-http',
  '@opentelemetry/resources',
  '@opentelemetry/sdk-metrics',
  '@opentelemetry/sdk-trace',
];
const ENTRY_POINTS = ['decorators', 'plugins', 'postgres', 'sqlite', 'wire', 'workflow'];
const ENTRY_POINT_BY_LIBRARY = { inversify: 'inversify', '@opentelemetry/api': 'otel' };

/**
 * Resolves when `dev` needs this worker. Ends the process if `dev` is gone, or if a loaded file has changed.
 * @param path that of the config or module which the worker will import
 */
export async function waitAsSpare(self: NodeJS.Process, path: string): Promise<void> {
  const exit = (): never => self.exit(EXIT.ok);
  if (!self.connected) exit();
  self.once('disconnect', exit);
  const isNeeded = once(self, 'message');
  const files = new LoadedFiles();
  for (const name of ['.env', 'package.json']) files.addFile(join(self.cwd(), name));
  files.addPackage(self.cwd(), 'pulsework');
  try {
    // The worker repeats the warnings when it starts.
    await loadEnvFile(self.env, () => undefined);
    await files.record(() => withGuardedGlobals(() => loadLibraries(path)));
    await isNeeded;
    if (files.hasChanged()) exit();
  } catch {
    // The worker that takes its place reports the problem.
    exit();
  }
  self.off('disconnect', exit);
  self.send?.(SPARE_MESSAGES.proceeding, () => undefined);
}

async function loadLibraries(path: string): Promise<void> {
  const dependencies = await prepareImport(path);
  const integrations = Object.entries(ENTRY_POINT_BY_LIBRARY).filter(([name]) => dependencies.includes(name));
  const entryPoints = [...ENTRY_POINTS, ...integrations.map(([, entryPoint]) => entryPoint)];
  const libraries = LIBRARIES.filter((name) => dependencies.includes(name));
  // If a package fails to load, the application's own import reports that.
  for (const name of [...libraries, ...entryPoints.map((each) => `pulsework/${each}`)]) {
    await import(name).catch(() => undefined);
  }
  await Promise.all([
    import('../commands/run.js'),
    import('./dev-rehearsal.js'),
    import('../../dashboard/dashboard-plugin.js'),
    import('../../../pulsar/client/wire-from-env.js'),
    import('../../dashboard/dashboard-options.js'),
    import('../../operations/config.js'),
    import('../../../pulsar/client/wire-transport.js'),
    loadStepAnalysis(),
  ]);
}
