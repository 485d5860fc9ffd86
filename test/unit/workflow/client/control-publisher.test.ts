// The barriers and wake-ups that a process publishes while the broker fails or the store's channel is late.
import { expect, it, onTestFinished } from 'vitest';
import type { WakeUpChannel } from '../../../../src/ports/workflow/wake-up-channel.js';
import type { PublishFailure } from '../../../../src/handlers/base/publish-failure.js';
import type { PendingPublish } from '../../../../src/handlers/state/pending-settlement.js';
import { FakeClock } from '../../../../src/testing.js';
import { ControlPublisher } from '../../../../src/workflow/client/control-publisher.js';
import { gate } from '../../../support/workflow/fleet-tools.js';

const JOB = { name: 'job', id: 'a' };

function publisherWith(answer: () => Promise<PublishFailure | undefined>) {
  const stalls = new Set<object>();
  const published: PendingPublish[] = [];
  const fallbacks: ((isLate: boolean) => Promise<void>)[] = [];
  const context = {
    options: { clock: new FakeClock() },
    stalls: { stalled: (stall: object) => (stalls.add(stall), () => void stalls.delete(stall)) },
    fullName: (name: string) => name,
    publishers: {
      publishAll: (all: readonly PendingPublish[]) => (published.push(...all), answer()),
      publishPlain: answer,
    },
  };
  const channel: WakeUpChannel = {
    send: async (_key, _ms, fallback) => void fallbacks.push(fallback),
    expectStart: () => () => undefined,
    receive: () => () => undefined,
  };
  const publisher = new ControlPublisher(context, 'me', channel);
  onTestFinished(() => publisher.close());
  return { publisher, stalls, published, fallbacks };
}

it('a rejected barrier is a stall until the broker accepts one', async () => {
  const answers: (PublishFailure | undefined)[] = [{ kind: 'transient', error: new Error('down') }, undefined];
  const { publisher, stalls } = publisherWith(() => Promise.resolve(answers.shift()));

  expect(await publisher.sendWithReceipt(JOB, 'first')).toBe(false);
  expect(stalls.size).toBe(1);

  expect(await publisher.sendWithReceipt(JOB, 'second')).toBe(true);
  expect(stalls.size).toBe(0);
});

it('at most 10,000 barriers wait for a broker that does not answer', async () => {
  const { opened, open } = gate();
  const { publisher } = publisherWith(() => opened.then(() => undefined));
  const answers = Array.from({ length: 10_001 }, (_, n) => publisher.sendWithReceipt(JOB, `${n}`));
  open();

  expect((await Promise.all(answers)).indexOf(false)).toBe(10_000);
});

it('a late wake-up does not join the trace of another call, and none is published after the close', async () => {
  const { publisher, published, fallbacks } = publisherWith(() => Promise.resolve(undefined));
  publisher.wake(JOB, undefined);
  for (const isLate of [false, true]) await fallbacks[0]!(isLate);
  publisher.close();
  await fallbacks[0]!(true);

  expect(published.map(({ isRelayed }) => isRelayed)).toEqual([false, true]);
});
