import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { ConfigurationError, jsonCodec, textCodec, topic } from '../../../../src/index.js';

describe('topic()', () => {
  it('returns a topic with the given name, schema and codec, and uses the JSON codec by default', () => {
    const schema = z.string();
    expect(topic('a', { payload: schema })).toMatchObject({ name: 'a', schema, codec: jsonCodec });
    expect(topic('b', { codec: textCodec }).codec).toBe(textCodec);
  });

  it.each([
    [
      { schema: z.string() },
      'topic "a": unknown option "schema", known options are payload, codec, encode, tombstones, producer',
    ],
    [
      { payload: { id: 'string' } },
      'topic "a": "payload" must be a Standard Schema (zod, valibot, arktype, ...), got an object',
    ],
    [{ codec: 'json' }, 'topic "a": "codec" must have the methods encode, decode (e.g. jsonCodec), got "json"'],
    [5, 'topic "a": "options" must be an object such as { payload: schema }, got 5'],
    [z.string(), 'topic "a": pass the schema as an option: topic(name, { payload: schema })'],
  ])('rejects the options %o', (options, message) => {
    expect(() => topic('a', options as never)).toThrow(new ConfigurationError([message]));
  });

  it('rejects a non-string name', () => {
    expect(() => topic(undefined as never)).toThrow('topic: the name must be a string, got undefined');
  });
});
