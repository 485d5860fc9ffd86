// Only a process that runs workflows pays for their checks: it alone loads the parser and keeps globals wrapped.
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { ROOT } from '../../support/repository-root.js';

const source = (path: string): string => JSON.stringify(new URL(`../../../src/${path}.ts`, import.meta.url));

const CONFIG = `
  const { randomUUID } = require('node:crypto');
  globalThis.newId = () => randomUUID();
  module.exports = { handlers: [] };`;

const PROGRAM = `
  import nodeCrypto from 'node:crypto';
  import { registerHooks } from 'node:module';
  import { pathToFileURL } from 'node:url';
  let hasParser = false;
  registerHooks({ resolve: (name, context, next) => ((hasParser ||= name === 'acorn'), next(name, context)) });
  const globals = () => [Date, Date.now, Math.random, setTimeout, fetch, nodeCrypto.randomUUID, process.hrtime];
  const originals = globals();
  const state = () => ({ hasParser, hasOriginals: globals().every((each, at) => each === originals[at]) });

  const { loadConfig } = await import(${source('tools/cli/load-config')});
  const { embedded } = await import(${source('embedded')});
  const { consoleLogger, Runtime } = await import(${source('index')});
  const { Workflows, defineWorkflow, memoryWorkflowStore } = await import(${source('workflow')});
  const { z } = await import('zod');
  const host = { cwd: process.argv[1], importModule: (path) => import(pathToFileURL(path)) };
  const { handlers } = await loadConfig(host, 'pulsework.config.cjs');
  const runtime = await Runtime.start({ transport: embedded(), handlers, logger: consoleLogger({ level: 'silent' }) });
  const withHandlers = state();

  const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), run: async () => newId() });
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [job] });
  const handle = await workflows.start(job, { id: 'A', input: null });
  while (((await handle.describe())?.status ?? 'running') === 'running') await new Promise(setImmediate);
  console.log(JSON.stringify({ withHandlers, withWorkflows: state(), problem: (await handle.describe()).error?.message }));
  await runtime.close();`;

it('a process loads the parser and wraps globals only for workflows, and guards a function that its config has kept', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-config-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'pulsework.config.cjs'), CONFIG);

  const args = ['--import', 'tsx', '--input-type=module', '-e', PROGRAM, folder];
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: ROOT });

  expect(JSON.parse(stdout)).toEqual({
    withHandlers: { hasParser: false, hasOriginals: true },
    withWorkflows: { hasParser: true, hasOriginals: false },
    problem: expect.stringContaining('called crypto.randomUUID() (pulsework.config.cjs:3)') as string,
  });
});
