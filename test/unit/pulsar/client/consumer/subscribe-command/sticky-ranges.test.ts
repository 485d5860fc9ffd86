// Sticky ranges are the only objects of a caller that reach the protobuf writer, which reads only own fields.
import { expect, it } from 'vitest';
import { TOPIC, startClient } from '../../../../../support/fakes/scripted-consumer.js';

const KEY_SHARED = { topics: [TOPIC], subscription: 's', type: 'key-shared' } as const;

class Range {
  constructor(
    readonly start: number,
    readonly end: number,
  ) {}
}

it('a consumer sends a sticky range that is an instance of a class', async () => {
  const { client, server } = await startClient();

  await client.subscribe({ ...KEY_SHARED, stickyRanges: [new Range(5, 9)] });

  expect((await server.command('SUBSCRIBE')).keySharedMeta?.hashRanges).toEqual([{ start: 5, end: 9 }]);
});

it.each(['subscribe', 'openSubscription'] as const)('%s rejects a sticky range with inherited fields', async (open) => {
  const { client } = await startClient();
  const inherited = Object.create(new Range(5, 9)) as Range;

  await expect(client[open]({ ...KEY_SHARED, stickyRanges: [inherited] })).rejects.toThrow('"stickyRanges" must be');
});
