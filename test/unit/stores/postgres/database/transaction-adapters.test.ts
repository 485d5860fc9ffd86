// Which objects `fromPrisma` takes for a transaction of Prisma 8.
import { fromPrisma } from 'pulsework/postgres';
import { expect, it, vi } from 'vitest';

it.each(['order', 'raw', 'query'])("fromPrisma accepts a test's fake transaction that has only %s", (member) => {
  const fake = { [member]: vi.fn() };

  expect(Reflect.apply(fromPrisma, undefined, [fake])).toHaveProperty('query');
});

it('a wrapper with the type of fromPrisma adapts a Prisma 7 transaction that also has raw and query', async () => {
  const wrapper: typeof fromPrisma = (tx) => fromPrisma(tx);
  const tx = { raw: { create: vi.fn() }, query: vi.fn(), $queryRawUnsafe: async (text: string) => [{ text }] };

  expect((await wrapper(tx).query('SELECT')).rows).toEqual([{ text: 'SELECT' }]);
});
