// The declarations of the packed package are valid. With `skipLibCheck`, a broken import there silently becomes `any`.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { PACKAGE_UNDER_TEST } from '../../support/package/packed-package.js';
import { UserProject } from '../../support/package/user-project.js';

const PACKAGE = PACKAGE_UNDER_TEST!;

it('every entry point compiles without skipLibCheck, in both module systems', () => {
  const { exports } = JSON.parse(readFileSync(join(PACKAGE, 'package.json'), 'utf8')) as { exports: object };
  const specifiers = Object.keys(exports)
    .filter((entry) => entry !== './package.json')
    .map((entry) => entry.replace('.', 'pulsework'));
  const text = specifiers.map((specifier, index) => `export * as entry${index} from '${specifier}';`).join('\n');

  // The oldest target that the manual has recommended, so the declarations may name no newer built-in type.
  const options = { skipLibCheck: false, target: 'es2022' };
  const errors = new UserProject(PACKAGE, 'pnpm').compile({ 'all.mts': text, 'all.cts': text }, options);

  expect(specifiers).toContain('pulsework/workflow');
  expect(errors).toEqual([]);
});
