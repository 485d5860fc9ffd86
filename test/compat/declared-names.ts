// Finds the names that source code offers to users: options, members, error codes, metrics, variables and other texts.
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript-6';

/** Such as `maxHeld`, `CALL_TIMED_OUT`, `pulsework-control` and `pulsework.stalls`. */
export function namesIn(text: string): string[] {
  const whole = text.match(/[a-z_]\w*(?:[.-]\w+)*/gi) ?? [];
  return whole.flatMap((name) => [name, ...name.split('.')]);
}

/** The names of all members and properties, and every string that is a single name. Comments do not count. */
export function declaredNames(checkout: string): Set<string> {
  const names = new Set<string>();
  const visit = (node: ts.Node): void => {
    if (ts.isStringLiteralLike(node)) names.add(node.text);
    const isMember = ts.isTypeElement(node) || ts.isClassElement(node) || ts.isObjectLiteralElement(node);
    if (isMember && node.name !== undefined && ts.isIdentifier(node.name)) names.add(node.name.text);
    node.forEachChild(visit);
  };
  const options = { languageVersion: ts.ScriptTarget.ES2022, jsDocParsingMode: ts.JSDocParsingMode.ParseNone };
  for (const folder of ['src', 'decorators']) {
    const files = readdirSync(join(checkout, folder), { recursive: true, encoding: 'utf8' });
    for (const file of files.filter((name) => name.endsWith('.ts'))) {
      visit(ts.createSourceFile(file, readFileSync(join(checkout, folder, file), 'utf8'), options));
    }
  }
  return names;
}

/** Reads `test/architecture/public-api.txt`, which a test keeps equal to the entry points. */
export function exportedNames(checkout: string): { readonly entryPoint: string; readonly name: string }[] {
  const sections = readFileSync(join(checkout, 'test/architecture/public-api.txt'), 'utf8').trim().split('\n\n');
  return sections.flatMap((section) => {
    const [entryPoint = '', ...lines] = section.split('\n');
    return lines.map((line) => ({ entryPoint, name: line.trim().replace(/^type /, '') }));
  });
}
