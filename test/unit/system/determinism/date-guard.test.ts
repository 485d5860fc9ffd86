// The guard of Date also works in a `vm` context, in which Jest runs each test file.
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { runInNewContext } from 'node:vm';
import { transformSync } from 'esbuild';
import { expect, it } from 'vitest';

it('fake timers can replace Date in a vm context after a workflow class has been probed there', () => {
  const source = readFileSync(new URL('../../../../src/system/determinism/date-guard.ts', import.meta.url), 'utf8');
  const { code } = transformSync(source, { loader: 'ts', format: 'cjs' });
  const program = `${code}
    const original = Date;
    const guard = new DateGuard({ isInProbe: () => true, isProbedCode: () => true, report() {} });
    const isGuarded = guard.run(() => Date !== original);
    guard.close();
    const isRestored = Date === original;
    globalThis.Date = 'fake';
    JSON.stringify({ isGuarded, isRestored, replaced: Date })`;

  const result: unknown = runInNewContext(program, { module: {}, require: createRequire(import.meta.url) });

  expect(result).toBe('{"isGuarded":true,"isRestored":true,"replaced":"fake"}');
});
