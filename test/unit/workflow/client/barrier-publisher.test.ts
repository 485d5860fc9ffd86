// The barriers and wake-ups that a process publishes while the broker fails or the store's channel is late.
import { expect, it, onTestFinished } from 'vitest';
import { FakeClock } from '../../../../src/testing.js';
import { BarrierPublisher } from '../../../../src/workflow/client/barrier-publisher.js';
import { gate } from '../../../support/workflow/fleet-tools.js';

const JOB = { name: 'job', id: 'a' };

function publisherWith(answer: () => Promise<object | undefined>) {
  const stalls = new Set<object>();
  const published: { isRelayed: boolean }[] = [];
  const fallbacks: ((isLate: boolean) => Promise<void>)[] = [];
  const context = {
    options: { clock: new FakeClock() },
    stalls: { stalled: (stall: object) => (stalls.add(stall), () => void stalls.delete(stall)) },
    fullName: (name: string) => name,
    publishers: { publishAll: (all: typeof published) => (published.push(...all), answer()) },
  };
  const channel = { send: async (_key: unknown, _ms: number, fallback: never) => void fallbacks.push(fallback) };
  const publisher = new BarrierPublisher(context as never, 'me', channel as never);
  onTestFinished(() => publisher.close());
  return { publisher, stalls, published, fallbacks };
}

it('a rejected barrier is a stall until the broker accepts one', async () => {
  const answers = [{ kind: 'broker', error: new Error('down') }, undefined];
  const { publisher, stalls } = publisherWith(() => Promise.resolve(answers.shift()));

  expect([await publisher.sendWithReceipt(JOB, 'first'), stalls.size]).toEqual([false, 1]);
  expect([await publisher.sendWithReceipt(JOB, 'second'), stalls.size]).toEqual([true, 0]);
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
