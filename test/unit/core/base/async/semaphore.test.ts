// The order in which a semaphore serves its waiters, and what happens to the slot when one of them gives up.
import { expect, it } from 'vitest';
import { Semaphore } from '../../../../../src/core/base/async/semaphore.js';
import { FakeClock } from '../../../../../src/testing/faults/fake-clock.js';

function takenSemaphore(): Semaphore {
  const semaphore = new Semaphore(1);
  semaphore.tryAcquire();
  return semaphore;
}

it('a semaphore starts tasks at once while slots are free', () => {
  const semaphore = new Semaphore(2);
  const started: string[] = [];

  for (const name of ['a', 'b', 'c']) void semaphore.run(() => new Promise(() => started.push(name)));

  expect(started).toEqual(['a', 'b']);
});

it('a failed task releases its slot', async () => {
  const semaphore = new Semaphore(1);

  await expect(semaphore.run(() => Promise.reject(new Error('failed')))).rejects.toThrow('failed');

  expect(semaphore.tryAcquire()).toBe(true);
  expect(semaphore.tryAcquire()).toBe(false);
});

it('a semaphore serves every kind of waiter in order of arrival, before a newcomer', async () => {
  const semaphore = takenSemaphore();
  const served: string[] = [];
  const serve = (name: string): void => {
    served.push(name);
    semaphore.release();
  };
  const waiters = [
    semaphore.wait(new FakeClock(), 1_000).then(() => serve('timeout')),
    semaphore.run(async () => served.push('task')),
    semaphore.waitUnlessAborted(new AbortController().signal).then(() => serve('signal')),
  ];

  semaphore.release();
  expect(semaphore.tryAcquire()).toBe(false);
  await Promise.all(waiters);

  expect(served).toEqual(['timeout', 'task', 'signal']);
  expect(semaphore.tryAcquire()).toBe(true);
});

it('waiters that have given up take no slot', async () => {
  const clock = new FakeClock();
  const controller = new AbortController();
  const semaphore = takenSemaphore();
  const timedOut = semaphore.wait(clock, 10);
  const cancelled = semaphore.wait(clock, 1_000, Promise.resolve());
  const aborted = semaphore.waitUnlessAborted(controller.signal);
  const patient = semaphore.wait(clock, 1_000);

  controller.abort();
  await clock.advanceBy(10);
  semaphore.release();

  expect(await timedOut).toBe(false);
  expect(await cancelled).toBe(false);
  expect(await aborted).toBe(false);
  expect(await patient).toBe(true);
  expect(semaphore.tryAcquire()).toBe(false);
});

it('a waiter that receives the slot as it is cancelled keeps the slot', async () => {
  const semaphore = takenSemaphore();
  const waiting = semaphore.wait(new FakeClock(), 1_000, Promise.resolve());

  semaphore.release();

  expect(await waiting).toBe(true);
  expect(semaphore.tryAcquire()).toBe(false);
});
