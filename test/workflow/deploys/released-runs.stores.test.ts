// Runs that began on a release replay, continue and are retried with the values and results that they had.
import { poison } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import type { ExtendedFlow, ExtendedHandle } from 'pulsework/workflow';
import { beforeAll, beforeEach, describe, expect } from 'vitest';
import { z } from 'zod';
import { COMMIT_BY_VERSION, LAST_RELEASE, STABLE_RELEASES } from '../../compat/stored-data.js';
import { onEveryStore, type Fleet } from '../../support/workflow/every-store.js';
import { define } from '../../support/workflow/fleet-tools.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { hasCommit, releasedPackage, type Package } from '../../support/workflow/released-package.js';
import { storeOfRelease } from '../../support/workflow/two-releases.js';

const OPTIONS = { scanIntervalMs: 200 };
const ignore = (): void => undefined;
let released: Package;
/** Releases up to 1.9.0 accept an unlisted patch, and have no `keepFinished`. */
let isStrictRelease: boolean;

async function onRelease(
  fleet: Fleet,
  run: (flow: ExtendedFlow) => Promise<unknown>,
  body: (handle: ExtendedHandle) => Promise<void>,
): Promise<void> {
  const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  const runtime = await released.Runtime.start({ transport: embedded({ broker: fleet.broker }), handlers: [], logger });
  try {
    const listed = isStrictRelease && { patches: { current: ['new', 'fee', 'price'] } };
    const definitions = [released.defineWorkflow({ name: 'main', version: 1, input: z.any(), run, ...listed })];
    const store = storeOfRelease(released, fleet.newStore());
    const workflows = await released.Workflows.start({ runtime, store, definitions, ...OPTIONS });
    await body(await workflows.start('main', { id: 'A', input: null }));
  } finally {
    await runtime.close();
  }
}

const quoteAndWait = async (flow: ExtendedFlow): Promise<unknown> => {
  const values = [flow.patched('price'), flow.uuid()];
  return [await flow.step('quote', () => values), values, await flow.signal('go')];
};

describe.each(STABLE_RELEASES)('release %s', (release) => {
  beforeAll(async () => {
    isStrictRelease = STABLE_RELEASES.indexOf(release) > STABLE_RELEASES.indexOf(COMMIT_BY_VERSION['1.9.0']);
    if (hasCommit(release)) released = await releasedPackage(release);
  }, 180_000);
  beforeEach(({ skip }) => skipWithoutCommit({ skip }, release));

  for (const releasedRetries of [0, 1]) {
    onEveryStore(
      `a retry keeps the values and work of a run that the release retried ${releasedRetries} times`,
      async (fleet) => {
        const created: unknown[] = [];
        const run = async (flow: ExtendedFlow): Promise<unknown> => {
          // In the second run this fails, before the results of the first run have been delivered.
          await flow.step('reserve', () => (flow.run === 2 ? poison('down') : 1), { compensate: ignore });
          const values = [flow.uuid(), flow.patched('new'), flow.uuid(), flow.random()];
          const announce = (name: string) =>
            flow.publish('out', name).then(() => flow.step(name, () => created.push(name)));
          await flow.all([announce('a'), announce('b')]);
          const recorded = await flow.step('create', () => (created.push('create'), values));
          const approval = await flow.signal('go');
          return flow.step('ship', () => (flow.run === 1 ? poison('down') : { recorded, values, approval }));
        };
        await onRelease(fleet, run, async (handle) => {
          await handle.signal('go', 'ann');
          await expect(handle.result()).rejects.toThrow('down');
          if (releasedRetries === 0) return;
          await handle.retry(isStrictRelease ? { keepFinished: true } : {});
          await expect(handle.result()).rejects.toThrow('down');
        });
        const handle = (await fleet.worker([define('main', run, { current: ['new'] })], OPTIONS)).workflows.handle(
          'main',
          'A',
        );
        if (releasedRetries === 0) {
          await expect(handle.retry({ keepFinished: true }).then(() => handle.result())).rejects.toThrow('down');
        }
        await handle.retry({ keepFinished: true });

        const { recorded, values, approval } = (await handle.result()) as Record<string, unknown>;
        expect([values, approval, created]).toEqual([recorded, 'ann', ['a', 'b', 'create']]);
      },
    );
  }

  onEveryStore('a released run keeps its values, and its second patch when the first is removed', async (fleet) => {
    const code = (asks: boolean) => async (flow: ExtendedFlow) => {
      const values = [!asks || flow.patched('fee'), flow.patched('price'), flow.uuid()];
      return [await flow.step('quote', () => values), await flow.signal('go').then(() => values)];
    };
    await onRelease(fleet, code(true), (handle) => fleet.waitsFor(handle, 'go'));
    const patches = { current: ['price'], retired: ['fee'] };
    const handle = (await fleet.worker([define('main', code(false), patches)], OPTIONS)).workflows.handle('main', 'A');
    await handle.signal('go');

    const [quoted, charged] = (await handle.result()) as unknown[];
    expect(quoted).toEqual([true, true, expect.any(String)]);
    expect(charged).toEqual(quoted);
  });

  if (release === LAST_RELEASE) {
    onEveryStore('a current run finishes on the release after a rollback', async (fleet) => {
      const first = await fleet.worker([define('main', quoteAndWait, { current: ['price'] })], OPTIONS);
      await fleet.waitsFor(await first.workflows.start('main', { id: 'A', input: null }), 'go');
      await first.runtime.drain();
      await onRelease(fleet, quoteAndWait, async (handle) => {
        await handle.signal('go', 'ann');
        const [quoted, values, approval] = (await handle.result({ timeoutMs: 60_000 })) as unknown[];
        expect([values, approval]).toEqual([quoted, 'ann']);
      });
    });
  }
});
