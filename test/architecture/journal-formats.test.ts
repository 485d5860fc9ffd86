// Each journal format number is a promise about rollbacks, so all of them are in one table, and none may change.
import ts from 'typescript-6';
import { expect, it } from 'vitest';
import { groupBy } from '../../src/core/base/group-by.js';
import { FORMAT_BY_FEATURE } from '../../src/core/formats/journal-features.js';
import { filesUnder, isTypeScript, parse, syntaxOf, textOf } from './source-files.js';

const JOURNAL_CODE = /\/(workflow-journal|decoded-entry|journal-format|journal-features)\.js'/;
/** Events and internal records have formats of their own. */
const OTHER_FORMAT = /EVENT_FORMAT|RECORD_FORMAT/;
const FORMAT_NAME = /(^|[^a-z])format([^a-zA-Z]|$|Version|OfEntry)|[a-z]Format|(^|_)FORMAT/;

const journalSources = filesUnder('src', 'decorators').filter(
  (path) => isTypeScript(path) && JOURNAL_CODE.test(textOf(path)),
);

/** The nodes that decide what a number means: the other operand, the called function or the declared name. */
function contextOf(node: ts.Node): readonly ts.Node[] {
  const { parent } = node;
  if (ts.isParenthesizedExpression(parent) || ts.isConditionalExpression(parent)) return contextOf(parent);
  if (ts.isBinaryExpression(parent)) return [parent.left === node ? parent.right : parent.left];
  if (ts.isCallExpression(parent)) return parent.arguments[0] === node ? [parent.expression] : contextOf(parent);
  const isDeclared =
    ts.isVariableDeclaration(parent) || ts.isPropertyDeclaration(parent) || ts.isPropertyAssignment(parent);
  return isDeclared ? [parent.name] : [];
}

function bareFormatsIn(source: ts.SourceFile): string[] {
  const found: string[] = [];
  const isFormat = (text: string): boolean => FORMAT_NAME.test(text) && !OTHER_FORMAT.test(text);
  const visit = (node: ts.Node): void => {
    if (ts.isNumericLiteral(node) && contextOf(node).some((each) => isFormat(each.getText()))) {
      found.push(node.parent.getText());
    }
    ts.forEachChild(node, visit);
  };
  visit(source);
  return found;
}

it('no code outside the table has a journal format number', () => {
  const bare = journalSources
    .filter((path) => /format/i.test(textOf(path)))
    .flatMap((path) => bareFormatsIn(syntaxOf(path)).map((code) => `${path}: ${code}`));

  expect(journalSources).toContain('src/core/formats/workflow-journal.ts');
  expect(bare).toEqual([]);
});

it('features create their markers by name', () => {
  expect(journalSources.filter((path) => textOf(path).includes('createFormatVersionEntry')).toSorted()).toEqual([
    'src/core/formats/workflow-journal.ts',
    'src/workflow/execution/journal-format.ts',
  ]);
});

it.each([
  'createFormatVersionEntry(hasBegun ? 7 : 6, atMs)',
  'this.#format.applyFormatMarker(5)',
  'const FORMAT_WITH_COPIES = 6',
  'const isNew = marker.format >= 4',
  'const first = readFormatVersion(entry) ?? 1',
  'const marker = { ...entry, format: 5 }',
])('the check finds the number in "%s"', (code) => {
  expect(bareFormatsIn(parse(code))).not.toEqual([]);
});

it('the check accepts names and other numbers', () => {
  expect(bareFormatsIn(parse("createMarker('note', 0); formatDuration(1_000); const EVENT_FORMAT = 3;"))).toEqual([]);
});

it('each marker has the format with which it is stored', () => {
  const groups = groupBy(Object.entries(FORMAT_BY_FEATURE), ([, format]) => String(format));

  expect(Object.fromEntries([...groups].map(([format, rows]) => [format, rows.map(([name]) => name)]))).toEqual({
    2: ['upgradeOfUnmarkedRun', 'note', 'rejectedOperation', 'joinedStarts', 'streamWriter'],
    4: ['parsedInput', 'patch', 'extendedRemoteTimeout', 'remoteReceipt'],
    5: ['declaredPatch', 'reopenedRaceLoser'],
    6: ['freedMapSlot', 'settlingAfterStop'],
    7: ['newRun', 'repeatedRemoteRequest'],
    8: ['sagaRules', 'movedScopeDeadline', 'wokenSleep', 'correctedValue', 'returnedMessages', 'sendableKeys'],
    9: ['pointOfNoReturn', 'doubtRules', 'workflowClock', 'temporalValue'],
  });
});
