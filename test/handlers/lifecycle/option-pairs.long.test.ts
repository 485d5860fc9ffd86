// Any two options work together from every entry point, or startup rejects them by name.
// Each style runs all its applications from one entry point. The `option-pairs` campaign runs them from all.
import { describe, expect, it } from 'vitest';
import type { Application } from '../../campaign/option-pairs/application.js';
import { failuresOf, generateApplications } from '../../campaign/option-pairs/check.js';
import { throughCommands } from '../../campaign/option-pairs/commands.js';
import { UNSET, complete, type Row, type Rule } from '../../campaign/option-pairs/covering-array.js';
import { throughNest, throughStartApplication, throughTestKit } from '../../campaign/option-pairs/entry-points.js';
import { CONFLICTS, LEVELS, NESTING } from '../../campaign/option-pairs/samples.js';

const SAMPLES_FILE = 'test/campaign/option-pairs/samples.ts';
const SAMPLE_SIZE = 12;
const ENTRY_POINTS = [
  ['startApplication', throughStartApplication],
  ['the test kit', throughTestKit],
  ['the commands', throughCommands],
] as const;

/** Every way to break a rule, with the objects that hold its options. */
function rowsBreaking(rule: Rule): Row[] {
  const unset = Object.fromEntries(Object.keys(LEVELS).map((path) => [path, UNSET]));
  return Object.entries(rule)
    .reduce<Row[]>(
      (rows, [path, labels]) => rows.flatMap((row) => labels.map((label) => ({ ...row, [path]: label }))),
      [{}],
    )
    .map((row) => ({ ...unset, ...complete(row, LEVELS, NESTING) }));
}

/** Whether a message mentions an option, by its name or its value. */
const names = (message: string, path: string, row: Row): boolean =>
  [path.split('.').at(-1)!, row[path]!].some((word) => word !== UNSET && message.includes(word));

describe.each([
  ['function', 1, throughStartApplication],
  ['decorator', 2, throughTestKit],
] as const)('test applications that combine options pairwise (%s style)', (style, seed, runsAll) => {
  let generated: Application[] | undefined;
  const applications = (): Application[] => (generated ??= generateApplications(style, seed));

  it('are generated for every pair of options, except pairs that are known to conflict', () => {
    const rows = applications().map(({ row }) => row);
    const isIn = (rule: Rule, path: string): boolean =>
      Object.keys(rule).some((key) => !rule[key]!.includes(UNSET) && `${path}.`.startsWith(`${key}.`));
    const paths = Object.keys(LEVELS);
    const uncovered = paths.flatMap((first, at) =>
      paths
        .slice(at + 1)
        .filter((second) => !rows.some((row) => row[first] !== UNSET && row[second] !== UNSET))
        .filter((second) => !CONFLICTS.some((rule) => isIn(rule, first) && isIn(rule, second)))
        .map((second) => `${first} and ${second} never run together; give one a harmless value in ${SAMPLES_FILE}`),
    );

    expect(uncovered).toEqual([]);
  });

  it.each(ENTRY_POINTS)(
    'handle a success, a retry, a dead letter and its redrive through %s',
    async (_, entryPoint) => {
      const sample = applications().slice(0, entryPoint === runsAll ? Infinity : SAMPLE_SIZE);

      expect(await failuresOf(sample, entryPoint)).toEqual([]);
    },
    600_000,
  );

  it('handle a success, a retry and a dead letter under NestJS', async () => {
    expect(await failuresOf(applications().slice(0, SAMPLE_SIZE), throughNest)).toEqual([]);
  });

  it.each(ENTRY_POINTS)(
    'are rejected by %s if two options conflict, with an error that names the conflicting options',
    async (_, entryPoint) => {
      for (const rule of CONFLICTS) {
        for (const row of rowsBreaking(rule)) {
          const message = await Promise.resolve({ style, row })
            .then(entryPoint)
            .then((deployment) => deployment.stop().then(() => 'it started'), String);

          const isNamed = message.split('\n').some((line) => Object.keys(rule).every((path) => names(line, path, row)));
          expect(isNamed, `${JSON.stringify(rule)}: ${message}`).toBe(true);
        }
      }
    },
  );
});
