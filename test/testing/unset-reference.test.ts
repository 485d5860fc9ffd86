import { expect, test } from 'vitest';
import { RuntimeRef, defineHandler, success, topic } from '../../src/index.js';
import { testRuntime, type TestRuntime } from '../../src/testing.js';

async function waitingOn(reference: RuntimeRef, errors: unknown[]): Promise<TestRuntime> {
  const handle = async (): Promise<ReturnType<typeof success>> => {
    await reference.get().catch((error: unknown) => errors.push(error));
    return success();
  };
  const kit = await testRuntime([defineHandler({ name: 'h', source: topic('orders'), subscription: 's', handle })]);
  await kit.publish('orders', 1);
  await kit.settled();
  return kit;
}

test('waiting on a RuntimeRef that is not listed in `references` fails after 30 s of virtual time', async () => {
  const errors: unknown[] = [];
  await using kit = await waitingOn(new RuntimeRef(), errors);

  await kit.advanceBy(29_999);
  expect(errors).toEqual([]);
  await kit.advanceBy(1);
  expect(errors).toMatchObject([{ code: 'ILLEGAL_STATE', message: expect.stringContaining('"references"') }]);
});

test('closing the test kit fails a wait on a RuntimeRef that is not listed in `references`', async () => {
  const errors: unknown[] = [];
  const kit = await waitingOn(new RuntimeRef(), errors);

  await kit.close();

  await expect.poll(() => errors).toMatchObject([{ code: 'ILLEGAL_STATE' }]);
});

test('a handler that waits on an unset RuntimeRef continues once the test sets it', async () => {
  const errors: unknown[] = [];
  const reference = new RuntimeRef();
  await using kit = await waitingOn(reference, errors);

  reference.set(kit.runtime);
  await kit.advanceBy(60_000);

  expect(errors).toEqual([]);
  expect(kit.outcomes()).toMatchObject([{ outcome: 'success' }]);
});
