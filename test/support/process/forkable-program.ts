// A bundle of the `pulsework` program that can fork itself.
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { onTestFinished } from 'vitest';
import { ROOT } from '../repository-root.js';
import { bundledProgram } from './bundled-program.js';

/** The shared bundle takes its source for its own path, and so would fork a TypeScript file. */
export async function forkableProgram(program: string): Promise<string> {
  const bundle = (await bundledProgram(program)).at(-1)!;
  const source = JSON.stringify(pathToFileURL(join(ROOT, program)).href);
  const copy = bundle.replace(/\.mjs$/, '-forkable.mjs');
  writeFileSync(copy, readFileSync(bundle, 'utf8').replaceAll(source, 'import.meta.url'));
  onTestFinished(() => rmSync(copy, { force: true }));
  return copy;
}
