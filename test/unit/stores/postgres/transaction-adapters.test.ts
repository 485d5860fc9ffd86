// Which objects `fromPrisma` takes for a transaction of Prisma 8.
import { fromPrisma } from 'pulsework/postgres';
import { expect, it, vi } from 'vitest';

it("fromPrisma accepts a test's fake transaction that has only models", () => {
  const fake = { order: { create: vi.fn() } };

  expect(Reflect.apply(fromPrisma, undefined, [fake])).toHaveProperty('query');
});

it('a wrapper with the type of fromPrisma adapts a Prisma 7 transaction that has a model named Raw', async () => {
  const wrapper: typeof fromPrisma = (tx) => fromPrisma(tx);
  const tx = { raw: { create: vi.fn() }, $queryRawUnsafe: async (text: string) => [{ text }] };

  expect((await wrapper(tx).query('SELECT')).rows).toEqual([{ text: 'SELECT' }]);
});
