// The rolling deploy of docs/guides/testing/testing-failures.md with a release that is not safe.
import { hours } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../support/story.js';

it.each([
  ['renames a step', 1, /last warning was: workflow is blocked.*"pack"/],
  ['drops its version', 2, /last warning was: .*its version is not registered/],
])('a fleet explains why a workflow has no result after a release that %s', async (_, version, explanation) => {
  const shipping = (step: string, own: number) =>
    defineWorkflow({ name: 'ship', version: own, input: z.null(), run: (flow) => flow.sleep(step, hours(23.5)) });
  const fleet = await startFleet(running(shipping('pack', 1)), { workers: 1 });
  await fleet.workflows.start('ship', { id: 'a', input: null });
  await fleet.deploy(running(shipping('wrap', version)));
  await expect(fleet.workflows.handle('ship', 'a').result()).rejects.toThrow(explanation);
});
