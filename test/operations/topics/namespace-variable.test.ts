// `startApplication` keeps the namespace of its config, and warns when PULSEWORK_NAMESPACE names another.
import { defineHandler, success, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { testRuntime } from 'pulsework/testing';
import { afterEach, expect, it, vi } from 'vitest';
import { DEFAULT_TEMPLATE } from '../../../src/tools/cli/templates/default.js';
import { MINIMAL_TEMPLATE } from '../../../src/tools/cli/templates/minimal.js';
import { problemLog } from '../../support/problem-log.js';

afterEach(() => void vi.unstubAllEnvs());

it.each([
  { variable: 'acme/prod', namespace: 'public/default', warns: true },
  { variable: 'acme/prod', namespace: 'acme/test', warns: true },
  { variable: 'acme/prod', namespace: 'acme/prod', warns: false },
  { variable: 'public/default', namespace: undefined, warns: false },
  { variable: '', namespace: 'acme/test', warns: false },
])('variable $variable with namespace $namespace warns: $warns', async ({ variable, namespace, warns }) => {
  vi.stubEnv('PULSEWORK_NAMESPACE', variable);
  const { logger, problems } = problemLog();

  const { runtime } = await startApplication({ namespace, logger }, embedded());
  const id = await runtime.publisher(topic('orders')).publish(1);
  await runtime.drain();

  expect(id.topic).toBe(`persistent://${namespace ?? 'public/default'}/orders`);
  expect(problems()).toMatch(warns ? /ignores PULSEWORK_NAMESPACE.*ignoredNamespace: 'acme\/prod'/ : /^$/);
});

it('an application without a namespace does not start in the default one if the variable names another', async () => {
  vi.stubEnv('PULSEWORK_NAMESPACE', 'acme/prod');

  await expect(startApplication({}, embedded())).rejects.toThrow(/"acme\/prod".*"public\/default"; set "namespace"/);
});

it('the test kit does not warn about the variable', async () => {
  vi.stubEnv('PULSEWORK_NAMESPACE', 'acme/prod');
  const { logger, problems } = problemLog();
  const handler = defineHandler({ name: 'h', source: 'orders', subscription: 's', handle: () => success() });

  await (await testRuntime({ handlers: [handler], logger })).close();

  expect(problems()).toBe('');
});

it('new projects take their namespace from the variable', () => {
  for (const { sourceFiles } of [DEFAULT_TEMPLATE, MINIMAL_TEMPLATE]) {
    expect(sourceFiles['pulsework.config.ts']).toContain('namespace: process.env.PULSEWORK_NAMESPACE ||');
  }
});
