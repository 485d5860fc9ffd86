// Finds the probes that compile with a release, but not with this checkout.
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { runCompiler, type Declarations } from './declarations.js';
import { PROBE_GLOBALS } from './probes.js';
import { releasedProgram, type ProbeLine, type ProgramFile } from './released-program.js';

const COMPILER_OPTIONS = {
  strict: true,
  declaration: true,
  emitDeclarationOnly: true,
  outDir: 'emitted',
  rootDir: '.',
  module: 'nodenext',
  target: 'es2023',
  lib: ['es2023'],
  types: ['node'],
  skipLibCheck: true,
};

export interface TypeComparison {
  /** The first failing probe and its error, by title. */
  readonly breaks: ReadonlyMap<string, string>;
  readonly probes: number;
  /** The probes that compile with neither. They are not programs of the release, and check nothing. */
  readonly invalid: readonly ProbeLine[];
}

export async function compareTypes(released: Declarations, current: Declarations): Promise<TypeComparison> {
  const files = releasedProgram(released);
  const failing = await compile(files, current);
  const suspects = files.map((file) => ({ ...file, probes: file.probes.filter((probe) => failing.has(probe)) }));
  const invalid = await compile(suspects, released);
  const breaks = [...failing]
    .filter(([probe]) => !invalid.has(probe))
    .map(([{ title, text }, error]) => [title, `${text}\n${error}`] as const);
  const probes = files.flatMap((file) => file.probes).length;
  return { breaks: new Map(breaks.toReversed()), probes, invalid: [...invalid.keys()] };
}

/** Returns an error for each probe that fails. Errors in the copied declarations do not concern users. */
async function compile(files: readonly ProgramFile[], { project }: Declarations): Promise<Map<ProbeLine, string>> {
  const folder = mkdtempSync(join(project, 'program-'));
  const write = (path: string, text: string) => {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  };
  write('package.json', JSON.stringify({ type: 'module' }));
  write('tsconfig.json', JSON.stringify({ compilerOptions: COMPILER_OPTIONS }));
  write('globals.d.ts', PROBE_GLOBALS);
  // The compiler reports no type error if there is a syntax error. This line shows that it got that far.
  write('control.ts', 'export const control: number = "";');
  for (const { path, declarations, probes } of files) {
    write(path, [...probes.map(({ text }) => text), declarations].join('\n'));
  }

  const output = await runCompiler('-p', folder);
  if (!output.includes('control.ts(1,')) throw new Error(`the compiler did not check the probes:\n${output}`);
  const probesByPath = new Map(files.map(({ path, probes }) => [path, probes]));
  const failing = new Map<ProbeLine, string>();
  for (const [, path = '', line, error = ''] of output.matchAll(/^(\S.*?)\((\d+),\d+\): error (.*(?:\n .*)*)/gm)) {
    const probe = probesByPath.get(relative(folder, resolve(path)))?.[Number(line) - 1];
    if (probe !== undefined && !failing.has(probe)) failing.set(probe, error);
  }
  return failing;
}
