// Checks the lists of samples, examples, incidents and cases that the integration tests run.
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { conformanceCases } from 'pulsework/testing';
import { expect, it } from 'vitest';
import { ALERT_RULES } from '../../src/tools/cli/templates/alert-rules.js';
import { UNSUPPORTED } from '../conformance/official-client-skips.js';
import { INCIDENTS } from '../stories/support/runbook-commands.js';
import { OUTAGES } from '../telemetry/alert-outages.js';
import { documentSamples, manualPages } from './markdown.js';
import { ROOT, textOf } from './source-files.js';

const examples = readdirSync(join(ROOT, 'examples')).filter((name) => /^\d\d-/.test(name));

it('every TypeScript code block in the documentation is extracted', () => {
  expect(documentSamples()).toHaveLength(
    manualPages.flatMap((path) => textOf(path).match(/```(ts|typescript)\b/g) ?? []).length,
  );
});

it('each example has a unique number', () => {
  expect(new Set(examples.map((name) => name.slice(0, 2))).size).toBe(examples.length);
  expect(examples.length).toBeGreaterThanOrEqual(6);
});

it.each(examples)('example %s has a README that says how to run it and what to try next', (name) => {
  const text = textOf(`examples/${name}/README.md`);

  const command = name === '20-order-service' ? 'npm start' : `npx tsx examples/${name}/main.ts`;
  expect(text).toContain(`\n${command}\n`);
  expect(text).toContain(`\nPULSAR_URL=pulsar://localhost:6650 ${command}\n`);
  expect(text).toMatch(/^## What it shows$/m);
  expect(text).toMatch(/^## Try next$/m);
});

it('the stories on Pulsar name every incident of the runbook', () => {
  const stories = textOf('test/stories/runbook/runbook.pulsar.test.ts');

  expect([...INCIDENTS.keys()].filter((heading) => !stories.includes(heading))).toEqual([]);
});

it('every alert rule is covered by a simulated outage', () => {
  expect(new Set(OUTAGES.map(([, alert]) => alert))).toEqual(new Set(ALERT_RULES.match(/(?<=alert: Pulsework)\w+/g)));
});

it('every case skipped for the official client exists in the conformance suite', () => {
  const descriptions = conformanceCases.map(({ description }) => description);
  expect(Object.keys(UNSUPPORTED).filter((key) => !descriptions.includes(key))).toEqual([]);
});
