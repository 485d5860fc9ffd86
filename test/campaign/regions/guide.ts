// Reads the commands and runs the samples of docs/guides/production/regions.md, as they are printed.
import { compileFunction } from 'node:vm';
import { transformSync } from 'esbuild';
import pg from 'pg';
import * as pulsework from 'pulsework';
import * as operations from 'pulsework/operations';
import * as postgres from 'pulsework/postgres';
import * as workflow from 'pulsework/workflow';
import * as zod from 'zod';
import { Guide } from '../drills/guide.js';

export const standbyCommands = (tenant: string): string[] =>
  new Guide('regions.md', tenant).commandsOf('Prepare a standby');

export interface SampleOptions {
  /** Replaces `DATABASE_URL`, which the sample's pool would read. */
  readonly databaseUrl?: string;
  /** The values that the sample only declares. */
  readonly declared?: object;
}

/** Runs the TypeScript sample of a section, and returns its exports. */
export function loadSample(heading: string, tenant: string, { databaseUrl, declared }: SampleOptions): unknown {
  const { code } = transformSync(new Guide('regions.md', tenant).blockOf(heading, 'ts'), {
    loader: 'ts',
    format: 'cjs',
  });
  class Pool extends pg.Pool {
    constructor(options: pg.PoolConfig) {
      super({ ...options, connectionString: databaseUrl });
    }
  }
  const imports: Record<string, unknown> = {
    pg: { Pool },
    pulsework,
    'pulsework/operations': operations,
    'pulsework/postgres': postgres,
    'pulsework/workflow': workflow,
    zod,
  };
  const scope = { module: { exports: {} }, require: (specifier: string) => imports[specifier], ...declared };
  Reflect.apply(compileFunction(code, Object.keys(scope)), undefined, Object.values(scope));
  return scope.module.exports;
}
