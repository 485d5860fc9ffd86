// The errors of deactivation hooks, when the handlers' container is emptied.
import { Container } from 'inversify';
import { expect, it } from 'vitest';
import { unbindEach } from '../../../decorators/inversify-containers.js';

it.each([
  ['a failed hook is reported with its own error', ['db'], 'db is busy'],
  [
    'several failed hooks are reported together',
    ['db', 'cache'],
    'several deactivation hooks failed: Error: db is busy; Error: cache is busy',
  ],
])('%s', async (_, tokens, message) => {
  const container = new Container();
  for (const token of tokens) {
    container
      .bind(token)
      .toConstantValue({})
      .onDeactivation(() => Promise.reject(new Error(`${token} is busy`)));
    container.get(token);
  }

  await expect(unbindEach(container, tokens)).rejects.toMatchObject({ message });
});
