// `resolve` reads only the entries of its own callback, with and without encryption.
import { Runtime, aesGcmCodec } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { Workflows, defineWorkflow } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';
import { eventually, onEveryStore } from '../../support/workflow/every-store.js';
import { storeWith } from '../../support/workflow/store-with.js';

const codec = aesGcmCodec({ keys: { k1: Buffer.alloc(32, 1).toString('base64') }, encryptWith: 'k1' });
const ignore = () => undefined;
const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };

for (const form of ['plain', 'encrypted', 'encrypted by release 1.2']) {
  onEveryStore(`resolve finds its callback in a history that is ${form}`, async (fleet) => {
    const tokens: string[] = [];
    const job = defineWorkflow({
      name: 'job',
      version: 1,
      input: z.null(),
      async run(flow) {
        await flow.step('load', () => '\0\ud800'.padEnd(100_000));
        const votes = await Promise.all([1, 2, 3].map(() => flow.callback('vote', { payload: z.number() })));
        await flow.step('ask', () => void tokens.push(...votes.map(({ token }) => token)));
        await votes[0]!.result;
        await flow.signal('measured');
        if (flow.run === 1) throw flow.failure('once');
        await votes[1]!.result;
        return flow.continueAsNew(null);
      },
    });
    const isReleased = form.includes('1.2');
    const inner = fleet.newStore();
    const sizes: number[] = [];
    const store = storeWith(inner, {
      async read(key, limits) {
        const snapshot = await inner.read(key, limits);
        sizes.push(JSON.stringify([snapshot]).length);
        return snapshot;
      },
      write: (key, write) =>
        inner.write(
          key,
          isReleased
            ? { ...write, entries: write.entries.map((entry) => ({ ...entry, answerNames: undefined })) }
            : write,
        ),
    });
    const workflowCodec = form === 'plain' ? undefined : codec;
    const runtime = await Runtime.start({ transport: embedded(), handlers: [], logger, workflowCodec });
    try {
      const workflows = await Workflows.start({ runtime, store, definitions: [job] });
      const handle = await workflows.start(job, { id: 'a', input: null });
      await eventually(() => tokens.length).toBe(3);
      const [first, second, third] = tokens as [string, string, string];
      await handle.signal('unread', 'x'.repeat(100_000));
      sizes.length = 0;
      for (const end of ['forged', '\0'.repeat(24)]) {
        expect(await workflows.resolve(first.slice(0, -end.length) + end, 1)).toBe('gone');
      }
      await expect(workflows.resolve(first, 'one')).rejects.toMatchObject({ code: 'WORKFLOW_VALUE_INVALID' });
      expect([await workflows.resolve(first, 1), await workflows.resolve(first, 2)]).toEqual(['accepted', 'repeated']);
      expect(Math.max(...sizes) > 4_000).toBe(isReleased);

      await handle.signal('measured');
      await expect(handle.result()).rejects.toThrow('once');
      await workflows.retry(job, 'a');
      expect([await workflows.resolve(first, 2), await workflows.resolve(second, 2)]).toEqual(['repeated', 'accepted']);
      await eventually(() => tokens.length).toBe(6);
      expect([await workflows.resolve(second, 3), await workflows.resolve(third, 3)]).toEqual(['repeated', 'gone']);
    } finally {
      await runtime.close();
    }
  });
}
