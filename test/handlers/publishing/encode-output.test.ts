import { consoleLogger, topic } from 'pulsework';
import { stringCodec } from 'pulsework/schemas';
import { testRuntime } from 'pulsework/testing';
import { expect, it } from 'vitest';

it('a topic with "encode: output" and no validator publishes without a warning', async () => {
  const warnings: string[] = [];
  const logger = consoleLogger({ level: 'warn', write: (line) => void warnings.push(line) });
  const notes = topic('notes', { codec: stringCodec, encode: 'output' } as object);
  const kit = await testRuntime({ handlers: [], logger });

  await Promise.all([kit.runtime.publisher(notes).publish('hello'), kit.settled()]);

  expect(kit.published(notes).map(({ payload }) => payload)).toEqual(['hello']);
  expect(warnings).toEqual([]);
  await kit.close();
});
