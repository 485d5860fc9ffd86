// A Prisma client for the model of schema.prisma.
import { PrismaPg } from '@prisma/adapter-pg';
import { PrismaClient } from '@prisma/client';
import type { PoolConfig } from 'pg';

export const CREATE_ORDERS = 'CREATE TABLE orders (id text PRIMARY KEY, cents int CHECK (cents > 0))';

export function prismaAt(connectionString: string, options: PoolConfig = {}): PrismaClient {
  return new PrismaClient({ adapter: new PrismaPg({ connectionString, ...options }) });
}
