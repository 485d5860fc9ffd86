// A program that follows the last release's manual keeps working, apart from the breaks in `upgrade-steps.ts`.
// The manual and the examples come from that release's commit.
import { cpSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import * as cli from '../../src/tools/cli/cli.js';
import * as loaders from '../../src/tools/cli/command-loaders.js';
import * as main from '../../src/tools/cli/main.js';
import { codeSpans, samplesOf, sectionOf } from '../architecture/markdown.js';
import { extractCommit, hasCommit, skipWithoutCommit } from '../support/git-history.js';
import { TARBALL_OF_RUN } from '../support/package/packed-package.js';
import { ROOT } from '../support/repository-root.js';
import { withReleasedBundle } from '../support/workflow/released-package.js';
import { commandLineBreaks, commandLines } from './command-line.js';
import { declaredNames, exportedNames, namesIn } from './declared-names.js';
import { LAST_RELEASE } from './stored-data.js';
import { UPGRADE_STEPS, type BreakKind } from './upgrade-steps.js';
import { TEST_TIMEOUT_MS, compile, linkPackages, newProject, run } from './user-project.js';

/** The packages that the samples and the examples import besides Pulsework. */
const PACKAGES = [
  ...['@nestjs', '@opentelemetry', '@types/pg', '@valibot', 'ai', 'avsc', 'drizzle-orm', 'inversify', 'knex', 'libsql'],
  ...['kysely', 'pg', 'pino', 'piscina', 'reflect-metadata', 'stripe', 'tsx', 'valibot', 'vitest'],
];
/** The manual quotes only the beginning of these names, which messages show whole. */
const WHOLE_NAMES = new Map([['ProducerBlockedQuotaExceeded', 'ProducerBlockedQuotaExceededException']]);
/** The manual means a folder, a command of `pulsar-admin` and a keyword, although the last release's source has the same strings. */
const NAMES_OF_OTHER_TOOLS = ['dist', 'partitioned-stats', 'this'];
const CURRENT_CLI = { ...cli, ...loaders, ...main };

/** Maps each part of the manual that no longer works to the reason. */
type Breaks = Map<string, string>;

let lab: string;
let release: string;
let installed: string;
let textByPage: Map<string, string>;

/** The README, the guides and the reference. The pages for contributors and about earlier upgrades promise nothing. */
function readManual(): Map<string, string> {
  const pages = readdirSync(join(release, 'docs'), { recursive: true, encoding: 'utf8' })
    .filter((name) => name.endsWith('.md') && !/^(internals|upgrading)/.test(name))
    .map((name) => `docs/${name.replaceAll('\\', '/')}`);
  return new Map(['README.md', ...pages].map((page) => [page, readFileSync(join(release, page), 'utf8')]));
}

function projectWithPackage(compilerOptions?: object): string {
  const project = newProject(lab, compilerOptions);
  cpSync(join(installed, 'node_modules'), join(project, 'node_modules'), { recursive: true, verbatimSymlinks: true });
  linkPackages(project, PACKAGES);
  return project;
}

/** Returns the compiler's first error in each file. */
async function compileErrors(project: string): Promise<Breaks> {
  try {
    await compile(project);
    return new Map();
  } catch (error) {
    const errors = [...String(error).matchAll(/^(\S+?)\(\d+,\d+\): error .*/gm)];
    if (errors.length === 0) throw error;
    return new Map(errors.toReversed().map(([line, file = '']) => [file, line]));
  }
}

function expectOnlyListedBreaks(kind: BreakKind, breaks: Breaks): void {
  const listed = UPGRADE_STEPS.flatMap((step) => step.breaks).filter((entry) => entry.startsWith(`${kind} `));
  const found = new Map([...breaks].map(([part, reason]) => [`${kind} ${part}`, reason]));

  expect({
    withoutUpgradeStep: Object.fromEntries([...found].filter(([entry]) => !listed.some((each) => each === entry))),
    listedButNotBroken: listed.filter((entry) => !found.has(entry)),
  }).toEqual({ withoutUpgradeStep: {}, listedButNotBroken: [] });
}

/** Maps each name in the manual's code to a page that has it. */
function documentedNames(codeOf: (text: string) => string[]): Map<string, string> {
  return new Map(
    [...textByPage].flatMap(([page, text]) => namesIn(codeOf(text).join(' ')).map((name) => [name, page] as const)),
  );
}

it('the upgrade page has a section for each listed step', () => {
  for (const { heading } of UPGRADE_STEPS) expect(() => sectionOf('docs/upgrading.md', heading)).not.toThrow();
});

describe("the last release's manual", { timeout: TEST_TIMEOUT_MS }, () => {
  beforeAll(async () => {
    lab = mkdtempSync(join(tmpdir(), 'pulsework-manual-'));
    if (!hasCommit(LAST_RELEASE)) return;
    release = mkdtempSync(join(lab, 'release-'));
    const paths = ['README.md', 'docs', 'examples', 'src', 'decorators', 'test/architecture/public-api.txt'];
    extractCommit(LAST_RELEASE, release, paths);
    textByPage = readManual();
    installed = newProject(lab);
    await run(installed, 'npm', 'install', TARBALL_OF_RUN!);
  }, TEST_TIMEOUT_MS);
  beforeEach((context) => skipWithoutCommit(context, LAST_RELEASE));
  afterAll(() => rmSync(lab, { recursive: true, force: true }), TEST_TIMEOUT_MS);

  it('has samples that compile and print their documented output', async () => {
    const project = projectWithPackage();
    const samples = [...textByPage].flatMap(([page, text]) => samplesOf(page, text));
    for (const { name, text } of samples) {
      mkdirSync(dirname(join(project, name)), { recursive: true });
      writeFileSync(join(project, name), text);
    }
    const breaks = await compileErrors(project);
    const printing = samples.filter(({ prints }) => prints !== undefined);
    for (const { name, prints } of printing) {
      const output = await run(project, 'node', name.replace(/\.ts$/, '.js')).catch(String);
      if (output !== prints?.trim()) breaks.set(name, output);
    }

    // As many as the manual of 2.0.0 follows with "It prints:".
    expect(printing).toHaveLength(7);
    expectOnlyListedBreaks('sample', breaks);
  });

  it('has examples that compile and run', async () => {
    // The release's own settings, which the agent example needs for its use of `fetch` and of Node's streams.
    const project = projectWithPackage({ lib: ['es2023'], exactOptionalPropertyTypes: true });
    cpSync(join(release, 'examples'), join(project, 'examples'), { recursive: true });
    const breaks = await compileErrors(project);
    const folders = readdirSync(join(project, 'examples')).filter((name) => /^\d/.test(name));
    const withoutServers = folders.filter((name) => !name.includes('postgres'));
    for (const folder of withoutServers) {
      try {
        expect(await run(project, 'node', `examples/${folder}/main.js`)).not.toBe('');
      } catch (error) {
        breaks.set(`examples/${folder}/main.ts`, String(error));
      }
    }

    expect(withoutServers.length).toBeGreaterThan(20);
    expectOnlyListedBreaks('example', breaks);
  });

  it('names exports that are still in their entry points', () => {
    const pageByName = documentedNames((text) => text.match(/^ *```.*?^ *```$|`[^`\n]+`/gms) ?? []);
    const documented = exportedNames(release).filter(({ name }) => pageByName.has(name));
    const current = new Set(exportedNames(ROOT).map(({ entryPoint, name }) => `${entryPoint} ${name}`));
    const exports = documented.map(({ entryPoint, name }) => [`${entryPoint} ${name}`, pageByName.get(name)!] as const);

    expect(documented).toContainEqual({ entryPoint: 'pulsework/workflow', name: 'ExtendedFlow' });
    expectOnlyListedBreaks('export', new Map(exports.filter(([entry]) => !current.has(entry))));
  });

  it('names options, members, error codes and metrics that still exist', () => {
    const released = declaredNames(release).difference(new Set(NAMES_OF_OTHER_TOOLS));
    const current = declaredNames(ROOT);
    const documented = new Map([...documentedNames(codeSpans)].filter(([name]) => released.has(name)));

    expect([...documented.keys()]).toEqual(expect.arrayContaining(['maxHeld', 'CALL_TIMED_OUT', 'pulsework.stalls']));
    const missing = [...documented].filter(([name]) => !current.has(WHOLE_NAMES.get(name) ?? name));
    expectOnlyListedBreaks('name', new Map(missing));
  });

  it('has commands whose arguments and flags are still accepted, and need no new one', async () => {
    const linesOf = async ({ Cli, createProgram, loadCommands }: typeof CURRENT_CLI) =>
      commandLines(createProgram(new Cli(process as never), await loadCommands()));
    const released = await withReleasedBundle(
      LAST_RELEASE,
      async (url) => linesOf((await import(url)) as typeof CURRENT_CLI),
      ['cli/cli', 'cli/command-loaders', 'cli/main'],
    );

    expect(released['pulsework workflows retry']).toContain('--dry-run');
    expectOnlyListedBreaks('flag', commandLineBreaks(released, await linesOf(CURRENT_CLI)));
  });
});
