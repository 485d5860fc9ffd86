// A text that code recognises is spelled out in one file, so that no writer can drift from the code that reads it.
import ts from 'typescript-6';
import { expect, it } from 'vitest';
import { filesUnder, parse, textOf } from './source-files.js';

const PHRASES_BY_OWNER: Readonly<Record<string, readonly string[]>> = {
  'src/core/base/released-texts.ts': [
    'the history has ',
    'older Pulsework workers',
    'wrote this history',
    'already exists and was not started',
    'failed permanently: ',
    'crashed or froze while they ran the workflow',
    'too large for the memory of this process',
    'before the update handler finished',
    'withheld because the message is encrypted',
    'the letter cannot be read',
    ' [cut]',
    ', per event type',
  ],
  'src/core/base/broker-texts.ts': ['allowed delivery delay', 'existing exclusive producer'],
  'src/handlers/base/lifecycle-logs.ts': ['runtime started', 'handler started', 'runtime draining'],
  'src/workflow/define/workflow-errors.ts': [
    'the workflow code threw',
    'the recorded workflow input',
    'so the signal was not delivered',
  ],
};

const sources = filesUnder('src', 'decorators', 'dashboard-ui').filter((path) => /\.tsx?$/.test(path));

/** Comments do not count. */
function spellsOut(code: string, phrase: string, path?: string): boolean {
  const visit = (node: ts.Node): boolean => {
    const isText = ts.isLiteralExpression(node) || ts.isTemplateLiteralToken(node);
    return isText ? node.text.includes(phrase) : node.forEachChild(visit) === true;
  };
  return code.includes(phrase) && visit(parse(code, path));
}

it.each(Object.entries(PHRASES_BY_OWNER))('only %s spells out its texts', (owner, phrases) => {
  const codeByPath = new Map(sources.map((path) => [path, textOf(path)]));
  const filesWith = (phrase: string): string[] =>
    [...codeByPath].filter(([path, code]) => spellsOut(code, phrase, path)).map(([path]) => path);

  expect(phrases.map((phrase) => [phrase, filesWith(phrase)])).toEqual(phrases.map((phrase) => [phrase, [owner]]));
});

it.each([
  { code: "block('the history has a step');", isFound: true },
  { code: 'block(`${subject}: the history has ${step}`);', isFound: true },
  { code: '/^the history has /.test(message);', isFound: true },
  { code: '// Whether the history has grown.\nblock(text);', isFound: false },
])('the search for a text answers $isFound for $code', ({ code, isFound }) => {
  expect(spellsOut(code, 'the history has ')).toBe(isFound);
});
