// The lint rules agree with the manual, the examples and the new project.
import { beforeAll, expect, it } from 'vitest';
import { NPM } from '../../src/tools/cli/package-managers.js';
import { DEFAULT_TEMPLATE } from '../../src/tools/cli/templates/default.js';
import { announcedProblems, lintWithOxlint, type Problem } from '../support/oxlint.js';
import { codeSpans, documentSamples, sectionOf, tableRows } from './markdown.js';
import { filesUnder, isTypeScript, textOf } from './source-files.js';

const samples: Readonly<Record<string, string>> = Object.fromEntries([
  ...documentSamples().map(({ name, text }) => [name, text] as const),
  ...filesUnder('examples').flatMap((path) => (isTypeScript(path) ? [[path, textOf(path)] as const] : [])),
  ...Object.entries(DEFAULT_TEMPLATE.sourceFiles).filter(([path]) => isTypeScript(path)),
]);

const mistakes = tableRows(sectionOf('docs/reference/lint-rules.md', 'Catch common mistakes')).flatMap(
  ([title, ...cells], index) => {
    const [wrong = '', right = '', rule] = cells.map((cell) => codeSpans(cell)[0]);
    return rule?.startsWith('no-') === true ? [{ title, wrong, right, rule, index }] : [];
  },
);

/** The workflow of a new project, with one more statement. */
function shippingWith(statement: string): string {
  const code = `let cents = 0; const labels = []; ${statement}; flow.log.info('state', { cents, labels });`;
  const shipping = DEFAULT_TEMPLATE.sourceFiles['src/shipping.ts']!;
  return shipping.replace('await flow.sleep(', `${code} await flow.sleep(`);
}

let problems: Problem[];

beforeAll(async () => {
  const variants = mistakes.flatMap(({ wrong, right, index }) => [
    [`wrong-${index}.ts`, shippingWith(wrong)] as const,
    [`right-${index}.ts`, shippingWith(right)] as const,
  ]);
  problems = await lintWithOxlint({ ...samples, ...Object.fromEntries(variants) });
});

it('the rules report nothing in samples, examples and the new project, apart from marked mistakes', () => {
  const reported = problems.filter(({ file }) => file in samples).map(({ file, line, rule }) => ({ file, line, rule }));
  const marked = Object.entries(samples).flatMap(([file, text]) =>
    announcedProblems(text).map((each) => ({ file, ...each })),
  );

  expect(marked).not.toEqual([]);
  expect(new Set(reported)).toEqual(new Set(marked));
});

it('the lint reference lists a dozen mistakes that the linter catches', () => {
  expect(mistakes.length).toBeGreaterThanOrEqual(12);
});

it.each(mistakes)('in a new project, $rule reports $title, and accepts the correction', ({ rule, index }) => {
  const rulesIn = (path: string) => problems.filter(({ file }) => file === path).map((problem) => problem.rule);

  expect(rulesIn(`wrong-${index}.ts`)).toEqual([rule]);
  expect(rulesIn(`right-${index}.ts`)).toEqual([]);
});

it('the lint reference shows the rules and the oxlint version of a new project', () => {
  const setup = sectionOf('docs/reference/lint-rules.md', 'Set up the lint rules');
  const shown = JSON.parse(/```json\n(.*?)```/s.exec(setup)?.[1] ?? '') as { rules: object };
  const { jsPlugins, rules } = JSON.parse(DEFAULT_TEMPLATE.settingsFiles(NPM)['.oxlintrc.json']!) as Record<
    string,
    unknown
  >;

  expect(shown).toEqual({ jsPlugins, rules });
  expect(new Set(mistakes.map(({ rule }) => `pulsework/${rule}`))).toEqual(new Set(Object.keys(shown.rules)));
  expect(setup).toContain(`oxlint@${DEFAULT_TEMPLATE.devDependencies['oxlint']}`);
});
