import { expect, it } from 'vitest';
import { defineHandler, success } from '../../../src/index.js';
import { World } from '../../support/fixtures/runtime-world.js';

it.each([
  { type: 'key-shared', transactional: true },
  { type: 'key-shared', transactional: { group: false } },
  { type: 'failover', transactional: true },
] as const)('a handler with key order does not start with %j', async (options) => {
  const common = { name: 'h', source: 'in', subscription: 's', ordering: 'key' } as const;
  const handler = defineHandler({ ...common, ...options, handle: () => success() });

  await expect(new World().start({ handlers: [handler] })).rejects.toThrow(
    /"transactional" cannot be used with "ordering: key".*"ordering: partition"/,
  );
});
