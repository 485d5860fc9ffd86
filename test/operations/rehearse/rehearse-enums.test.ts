// The remedy that a rehearsal offers when a new value turns an Avro enum into a string.
import { defineHandler, success, topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { rehearse } from 'pulsework/operations';
import { testFleet } from 'pulsework/testing';
import { expect, test } from 'vitest';
import { z } from 'zod';

test.each<[string, (cause: z.ZodType) => z.ZodType]>([
  ['Outage.detail', (cause) => cause],
  ['Outage.detail.cause', (cause) => z.array(z.object({ cause: cause.optional() })).nullable()],
])('a rehearsal explains why the enum %s has become a string', async (path, wrap) => {
  const release = (...causes: string[]) => {
    const payload = z.object({ detail: wrap(z.enum(causes)) });
    const source = topic('outages', { payload, codec: avroCodec(payload, { name: 'grid.Outage' }) });
    return { handlers: [defineHandler({ name: 'alert', subscription: 'alerts', source, handle: () => success() })] };
  };
  await using fleet = await testFleet(release('storm', 'flood'), { workers: 1 });

  const { findings } = await fleet.operate(rehearse, release('storm', 'flood', 'power-cut'));

  const fix = expect.stringMatching(`^${path} was an enum and is now a string.*letters, digits and _`);
  expect(findings).toMatchObject([{ check: 'schemas', status: 'error', fix }]);
  expect(await fleet.operate(rehearse, release('storm', 'flood', 'power_cut'))).toMatchObject({ ok: true });
});
