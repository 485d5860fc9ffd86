// A client's updates leave a long history unparsed. The codec counts the entries that they decode.
import { Runtime } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Workflows, defineWorkflow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { onEveryStore } from '../../support/workflow/every-store.js';

const STEPS = 150;

const tally = defineWorkflow({
  name: 'tally',
  version: 1,
  input: z.null(),
  updates: { add: { input: z.number(), result: z.number() } },
  async run(flow) {
    let sum = 0;
    flow.query('sum', () => sum);
    flow.onUpdate('add', (amount) => (sum += amount));
    await flow.signal('import');
    await flow.all(Array.from({ length: STEPS }, (_, index) => flow.step(`row ${index}`, () => index)));
    await flow.signal('end');
  },
});

for (const hasCodec of [false, true]) {
  onEveryStore(`calls after a long history, ${hasCodec ? 'with' : 'without'} a codec`, async (fleet) => {
    let decodeCount = 0;
    const codec = { encode: (bytes: Uint8Array) => bytes, decode: (bytes: Uint8Array) => ((decodeCount += 1), bytes) };
    const runtime = await Runtime.start({
      transport: embedded(),
      handlers: [],
      ...(hasCodec && { workflowCodec: codec }),
    });
    try {
      const workflows = await Workflows.start({ runtime, store: fleet.newStore(), definitions: [tally] });
      const handle = await workflows.start(tally, { id: 'a', input: null });
      await handle.update('add', 5, { updateId: 'early' });
      await workflows.signal('tally', 'a', 'import');
      await fleet.waitsFor(handle, 'end');
      const sum = () => workflows.query('tally', 'a', 'sum');
      expect([await handle.update('add', 1), await sum(), await sum()]).toEqual([6, 6, 6]);
      decodeCount = 0;

      expect(await handle.update('add', 5, { updateId: 'early' })).toBe(5);
      expect(decodeCount).toBeLessThan(STEPS);
      expect(await sum()).toBe(6);
      expect([await handle.update('add', 1), await sum()]).toEqual([7, 7]);
    } finally {
      await runtime.close();
    }
  });
}
