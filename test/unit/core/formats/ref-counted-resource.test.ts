// A shared resource opens for its first user and closes after its last.
import { expect, it } from 'vitest';
import { RefCountedResource } from '../../../../src/core/formats/ref-counted-resource.js';

function shared() {
  const opening = new RefCountedResource('store "s"');
  const log: string[] = [];
  const step = (name: string) => async () => {
    log.push(`${name} begins`);
    await Promise.resolve();
    log.push(`${name} ends`);
  };
  return {
    opening,
    log,
    open: () => opening.open(step('first'), () => 'opened'),
    close: () => opening.close(step('last')),
  };
}

it('a shared store opens for its first user and closes after its last, even with concurrent calls', async () => {
  const { opening, log, open, close } = shared();

  expect(opening.notOpenError()).toMatchObject({
    code: 'ILLEGAL_STATE',
    message: 'store "s" is not open yet; call open() first',
  });
  expect(await Promise.all([open(), open(), close(), close(), close(), open()])).toEqual([
    ...['opened', 'opened', undefined, undefined, undefined, 'opened'],
  ]);
  expect(log).toEqual([...['first begins', 'first ends', 'last begins', 'last ends', 'first begins', 'first ends']]);
  expect(opening.notOpenError()).toBeUndefined();
});

it('a shared store can be opened after a failed open, and reports ALREADY_CLOSED as soon as closing begins', async () => {
  const { opening, open } = shared();
  const failed = opening.open(
    () => Promise.reject(new Error('no disk')),
    () => 'opened',
  );

  await expect(failed).rejects.toThrow('no disk');
  expect(opening.notOpenError()).toMatchObject({ code: 'ILLEGAL_STATE' });
  expect(await open()).toBe('opened');
  await opening.close(async () => expect(opening.notOpenError()).toMatchObject({ code: 'ALREADY_CLOSED' }));
  expect(opening.notOpenError()).toMatchObject({
    code: 'ALREADY_CLOSED',
    message: 'store "s" was closed before the call',
  });
});
