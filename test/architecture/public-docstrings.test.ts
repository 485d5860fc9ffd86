// Editors show docstrings to users, who cannot look up rule numbers such as N-27.
import { dirname, posix } from 'node:path';
import ts from 'typescript-6';
import { expect, it } from 'vitest';
import { filesUnder, repositoryFiles, syntaxOf, textOf } from './source-files.js';

const RULE_NUMBER = /\b[NADKYTSG]-\d{2}\b/;

const entryPoints = repositoryFiles.filter((path) => /^(src\/[^/]+|decorators\/index)\.ts$/.test(path));

function docstringsIn(text: string): readonly string[] {
  return text.match(/\/\*\*[^]*?\*\//g) ?? [];
}

/** The names that a statement imports or re-exports from another source file. */
function bindingsOf(path: string, statement: ts.Statement): { local: ts.Node; target: string; original: string }[] {
  if (!ts.isImportDeclaration(statement) && !ts.isExportDeclaration(statement)) return [];
  const list = ts.isImportDeclaration(statement) ? statement.importClause?.namedBindings : statement.exportClause;
  const from = (statement.moduleSpecifier as ts.StringLiteral | undefined)?.text;
  if (list === undefined || !('elements' in list) || from?.startsWith('.') !== true) return [];
  const target = posix.join(dirname(path), from).replace(/\.js$/, '.ts');
  return list.elements.map(({ name, propertyName = name }) => ({ local: name, target, original: propertyName.text }));
}

/** The docstrings of exported declarations and of the types that they mention, with the file of each. */
function reachableDocstrings(): readonly (readonly [path: string, text: string])[] {
  const found: [string, string][] = [];
  const sources = new Map<string, ts.SourceFile>();
  const seen = new Set<ts.Node>();

  /** @param name undefined for every statement of an entry point. */
  function follow(path: string, name: string | undefined, isExported: boolean): void {
    const source = sources.get(path) ?? syntaxOf(path);
    sources.set(path, source);
    const isWanted = (node: ts.Node | undefined): boolean => name === undefined || node?.getText() === name;
    for (const statement of source.statements) {
      // An entry point exposes its re-exports, but not its imports.
      if (name === undefined && ts.isImportDeclaration(statement)) continue;
      for (const { local, target, original } of bindingsOf(path, statement)) {
        if (isWanted(local)) follow(target, original, isExported);
      }
      const declared = ts.isVariableStatement(statement) ? statement.declarationList.declarations[0] : statement;
      if (isWanted((declared as ts.NamedDeclaration).name)) visit(path, statement, isExported);
    }
  }

  function visit(path: string, node: ts.Node, isExported: boolean): void {
    const { name } = node as ts.NamedDeclaration;
    if (ts.isBlock(node) || (name !== undefined && ts.isPrivateIdentifier(name))) return;
    // Users can construct only the classes that an entry point exports.
    if (ts.isConstructorDeclaration(node) && !isExported) return;
    if (!isExported && seen.has(node)) return;
    seen.add(node);
    const comments = node.getFullText().slice(0, node.getLeadingTriviaWidth());
    for (const text of docstringsIn(comments)) found.push([path, text]);
    if (ts.isTypeReferenceNode(node)) follow(path, node.typeName.getText(), false);
    if (ts.isExpressionWithTypeArguments(node)) follow(path, node.expression.getText(), false);
    ts.forEachChild(node, (child) => visit(path, child, isExported));
  }

  for (const path of entryPoints) follow(path, undefined, true);
  return found;
}

it('no docstring that is reachable from an entry point cites an internal specification rule number', () => {
  const docstrings = reachableDocstrings();

  // No entry point exports this class; `EmbeddedBroker.subscribe` returns it.
  expect(docstrings.map(([path]) => path)).toContain('src/pulsar/broker/clients/consumer-handle.ts');
  expect(docstrings.filter(([, text]) => RULE_NUMBER.test(text))).toEqual([]);
});

it('no docstring in src/core or src/ports cites an internal specification rule number', () => {
  const docstrings = filesUnder('src/core', 'src/ports').flatMap((path) => docstringsIn(textOf(path)));

  expect(docstrings.filter((text) => RULE_NUMBER.test(text))).toEqual([]);
});
