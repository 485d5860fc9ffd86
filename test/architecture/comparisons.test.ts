// Finds assertions that cannot fail. `toMatchObject` and `toEqual` treat a regular expression as an object without
// properties, which matches any string. Use `expect.stringMatching()` instead.
import { expect, it } from 'vitest';
import ts from 'typescript-6';
import { filesUnder, isTypeScript, parse, textOf } from './source-files.js';

/** What may be one, for files that need no closer look. */
const MAY_BE_REGEXP = /[:([,]\s*\/[^/*\s]/;
const COMPARISONS = new Set(['toMatchObject', 'toEqual', 'toStrictEqual']);

/** Lines on which a regular expression is compared with, and is no argument of a call inside. */
function linesWithRegExp(text: string): readonly number[] {
  const source = parse(text);
  const lines: number[] = [];
  const visit = (node: ts.Node, compared: boolean): void => {
    if (compared && ts.isRegularExpressionLiteral(node)) {
      lines.push(source.getLineAndCharacterOfPosition(node.getStart()).line + 1);
    }
    if (!ts.isCallExpression(node)) return ts.forEachChild(node, (child) => visit(child, compared));
    const { expression } = node;
    const compares = ts.isPropertyAccessExpression(expression) && COMPARISONS.has(expression.name.text);
    visit(expression, false);
    for (const argument of node.arguments) visit(argument, compares);
  };
  visit(source, false);
  return lines;
}

it('no test passes a regular expression to toEqual or toMatchObject', () => {
  const found = filesUnder('test')
    .filter((path) => isTypeScript(path) && MAY_BE_REGEXP.test(textOf(path)))
    .flatMap((path) => linesWithRegExp(textOf(path)).map((line) => `${path}:${line}`));

  expect(found).toEqual([]);
});

it('the scan for regular expressions in assertions finds a bare one and ignores one inside stringMatching', () => {
  const text = 'expect(a).toMatchObject({\n  b: [/x/],\n});\nexpect(a).toEqual(expect.stringMatching(/x/));';

  expect(linesWithRegExp(text)).toEqual([2]);
});
