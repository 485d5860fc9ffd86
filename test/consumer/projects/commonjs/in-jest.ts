import { readFile } from 'node:fs/promises';
import { expect, it } from '@jest/globals';
import { defineHandler, on, poison, skip, success } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { orders, runBilling } from './billing';

it('a handler retries a message under Jest fake timers', async () => {
  expect(await runBilling()).toBe('retry success');
});

it('Jest loads every entry point whose peer dependencies are installed', () => {
  const entries = Object.keys(require('pulsework/package.json').exports).map((entry) => `pulsework${entry.slice(1)}`);
  const failures = entries.flatMap((entry) => {
    try {
      require(entry);
      return [];
    } catch (error) {
      return /Cannot find module '(?!\.|pulsework)/.test(String(error)) ? [] : `${entry}: ${String(error)}`;
    }
  });
  // Inversify is only an ES module, which Jest can require only with the flag.
  const inversifyFailure = expect.stringMatching(/^pulsework\/inversify: .*ES Module: .*node_modules.inversify/);
  expect(failures).toEqual(process.execArgv.includes('--experimental-vm-modules') ? [] : [inversifyFailure]);
});

it('error rules match errors thrown by Node itself under Jest', async () => {
  const missing: unknown = await readFile('missing').catch((error: unknown) => error);
  const handler = defineHandler({
    name: 'read',
    source: orders,
    subscription: 'read',
    onError: [on(TypeError, () => skip('not a URL')), on(Error, poison)],
    handle: ({ payload }) => {
      if (new URL(payload).protocol === 'file:') throw missing;
      return success();
    },
  });
  const kit = await testRuntime([handler]);
  for (const payload of ['', 'file:///missing']) await kit.publish(orders, payload);
  await kit.settled();

  expect(
    kit
      .outcomes()
      .map(({ outcome }) => outcome)
      .sort(),
  ).toEqual(['poison', 'skip']);
  expect(JSON.stringify(kit.deadLetters(orders))).toContain('ENOENT');
  await kit.close();
});
