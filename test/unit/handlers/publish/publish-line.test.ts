// The order of one topic's messages while their `aroundPublish` hooks run together.
import { describe, expect, it } from 'vitest';
import { HookLockDetector } from '../../../../src/handlers/publish/hook-lock-detector.js';
import { PublishLine, type PublishTurn } from '../../../../src/handlers/publish/publish-line.js';
import { FakeClock } from '../../../../src/testing.js';

function createLine() {
  const clock = new FakeClock();
  const line = new PublishLine(clock, new HookLockDetector(clock));
  const turns = [line.join(), line.join(), line.join(), line.join()] as const;
  const states = turns.map(() => 'in its hook');
  const next = (turn: PublishTurn): void => {
    const place = turns.indexOf(turn);
    states[place] = 'waiting';
    turn
      .pass(0, async () => void (states[place] = 'passed'))
      .catch((error: unknown) => (states[place] = (error as { readonly code: string }).code));
  };
  return { clock, turns, states, next };
}

const requestWith = (producer?: { readonly compression: 'zlib' }) => ({
  topic: 'out',
  message: { payload: null, properties: {}, producer },
});

describe('a line of messages', () => {
  it('postpones the messages behind a failed hook, and lets those before it pass', async () => {
    const { clock, turns, states, next } = createLine();
    next(turns[1]);
    expect(turns[2].leave()).toBe(true);
    next(turns[3]);
    next(turns[0]);
    await clock.advanceBy(0);

    expect(states).toEqual(['passed', 'passed', 'in its hook', 'DELIVERY_PUT_OFF']);
    expect([turns[3].leave(), clock.pendingTimers]).toEqual([false, []]);
  });

  it('postpones a message after five seconds behind a slow hook, although a later one has left', async () => {
    const { clock, turns, states, next } = createLine();
    next(turns[1]);
    turns[3].leave();
    await clock.advanceBy(5_000);

    expect(states[1]).toBe('DELIVERY_PUT_OFF');
  });

  it('postpones the message right behind a slow hook, although it calls next only later', async () => {
    const { clock, turns, states, next } = createLine();
    next(turns[2]);
    await clock.advanceBy(5_000);
    next(turns[1]);
    next(turns[0]);
    await clock.advanceBy(0);

    expect(states).toEqual(['passed', 'DELIVERY_PUT_OFF', 'DELIVERY_PUT_OFF', 'in its hook']);
  });

  it('leaves no timer once no message waits', async () => {
    const { clock, turns, next } = createLine();
    next(turns[1]);
    turns[0].leave();
    await clock.advanceBy(0);

    expect(clock.pendingTimers).toEqual([]);
  });

  it('does not postpone the messages behind one that was sent', async () => {
    const { clock, turns, states, next } = createLine();
    next(turns[0]);
    await turns[0].send(requestWith(), async () => undefined);
    turns[0].leave();
    next(turns[1]);
    await clock.advanceBy(0);

    expect(states[1]).toBe('passed');
  });

  it('does not send through another producer after an earlier message has failed', async () => {
    const { turns } = createLine();
    const failure = { kind: 'transient', error: new Error('down'), topic: 'out' } as const;
    void turns[0].send(requestWith(), async () => failure);

    expect(await turns[1].send(requestWith({ compression: 'zlib' }), async () => undefined)).toBe(failure);
  });
});

describe('a hook that proceeds after another one gave way', () => {
  async function afterHandover(heldUpMs: number, handoverMs: number) {
    const clock = new FakeClock();
    const locks = new HookLockDetector(clock);
    const startedMs = clock.elapsedMs();
    await clock.advanceBy(heldUpMs);
    locks.onGaveWay();
    await clock.advanceBy(handoverMs);
    locks.onNext(startedMs);
    return { clock, locks };
  }

  it.each([
    [1_001, 999, true],
    [1_000, 0, false],
    [5_000, 1_000, false],
  ])('after waiting %i ms, and then %i ms more, suggests a lock: %s', async (heldUpMs, handoverMs, expected) => {
    expect((await afterHandover(heldUpMs, handoverMs)).locks.suspectsLock).toBe(expected);
  });

  it('is suspected of holding a lock for five minutes', async () => {
    const { clock, locks } = await afterHandover(5_000, 0);
    await clock.advanceBy(299_999);
    expect(locks.maxWaitMs).toBe(0);

    await clock.advanceBy(1);

    expect(locks.maxWaitMs).toBe(5_000);
  });
});
