// A scan fails if the broker counts dead letters that it does not deliver.
import { seconds } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { expect, it, vi } from 'vitest';
import { exitCodeOf } from '../../../src/tools/cli/exit-codes.js';
import { DeadLetterWorld } from '../../support/fixtures/dead-letter-world.js';

it.each(['groups', 'purge', 'redrive'] as const)(
  'the dead letter operation %s fails when the broker stops delivering',
  async (operation) => {
    const clock = new FakeClock();
    const broker = new EmbeddedBroker({ clock });
    const world = new DeadLetterWorld(() => {
      const transport = embedded({ broker });
      const subscribe = transport.subscribe.bind(transport);
      vi.spyOn(transport, 'subscribe').mockImplementation(async (spec) => {
        const subscription = await subscribe(spec);
        subscription.pause();
        return subscription;
      });
      return transport;
    });
    await world.store(100);
    const settled = vi.fn();
    const letters = world.letters();
    void (operation === 'purge' ? letters.purge({ all: true }) : letters[operation]()).then(settled, settled);
    const tick = () => clock.advanceBy(seconds(1)).then(() => settled.mock.calls[0]?.[0] as unknown);
    const error = await vi.waitUntil(tick, { timeout: 60_000, interval: 1 });

    expect(error).toMatchObject({ code: 'CALL_TIMED_OUT', message: expect.stringContaining('result is incomplete') });
    expect(exitCodeOf(error)).toBe(1);
  },
);
