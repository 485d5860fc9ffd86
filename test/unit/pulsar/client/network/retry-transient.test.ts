import { expect, it } from 'vitest';
import { FakeClock } from '../../../../../src/testing.js';
import { retryTransient } from '../../../../../src/pulsar/client/network/retry-transient.js';
import { connectionLostError } from '../../../../../src/pulsar/client/network/server-errors.js';
import { resolveWireOptions } from '../../../../../src/pulsar/client/network/wire-options.js';

it.each([
  [28_000, 'connected'],
  [31_000, 'connection refused'],
])(
  'retryTransient settles within its 30 s timeout when the broker starts after %i ms, with the result "%s"',
  async (startsAfterMs, expected) => {
    const clock = new FakeClock();
    const upAtMs = clock.now() + startsAfterMs;
    const connect = () =>
      clock.now() < upAtMs ? Promise.reject(connectionLostError('connection refused')) : Promise.resolve('connected');
    let result: string | undefined;

    retryTransient(
      connect,
      resolveWireOptions({ serviceUrl: 'pulsar://127.0.0.1:6650', clock, random: () => 0.5 }),
    ).then(
      (value) => (result = value),
      (error: unknown) => (result = (error as Error).message),
    );
    await clock.advanceBy(29_999);

    expect(result).toBe(expected);
  },
);
