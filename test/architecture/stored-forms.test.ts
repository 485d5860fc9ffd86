// Only `src/workflow/storage` knows how the engine disguises its own data as workflows and signals.
import ts from 'typescript-6';
import { expect, it } from 'vitest';
import { RECORD_KINDS } from '../../src/workflow/storage/internal/record-kinds.js';
import { filesUnder, importsOf, isTypeScript, parse, repositoryFiles, syntaxOf } from './source-files.js';

const LAYER = 'src/workflow/storage';

/** The conformance suites call stores directly, because they test them. */
const outside = filesUnder(
  'src/workflow',
  'src/tools/operations',
  'src/testing',
  'src/tools/cli',
  'src/tools/dashboard',
).filter((path) => isTypeScript(path) && !path.startsWith(`${LAYER}/`) && !path.startsWith('src/testing/conformance/'));

/** The files that offer the store itself, or its raw calls. */
const PRIVATE_FILES = ['encoded-store', 'stored-records'].map((name) => `${LAYER}/${name}.ts`);
/** The exports that reveal a stored name or form. */
const PRIVATE_NAMES = [
  'RECORD_KINDS',
  'ENGINE_SIGNAL_NAMES',
  'ENGINE_SIGNAL_PREFIXES',
  'signalNameForUpdate',
  'StoreCalls',
];
const STORED_NAME = /^pulsework\/(cancel|pause|retry-now|permit|start|next|answers|update)(\/|$)/;
const STORE_METHODS =
  /^(start|append|acquire|renew|inbox|write|due|takeOutgoing|sent|get|read|list|count|purge|restore|delete|readStream)$/;

function leaksIn(source: ts.SourceFile, mayCallStore: boolean): string[] {
  const leaks: string[] = [];
  const visit = (node: ts.Node): void => {
    if ((ts.isStringLiteralLike(node) || ts.isTemplateHead(node)) && isStoredName(node.text)) leaks.push(node.text);
    if (ts.isImportSpecifier(node) && PRIVATE_NAMES.includes((node.propertyName ?? node.name).text)) {
      leaks.push(node.getText());
    }
    if (!mayCallStore && ts.isCallExpression(node) && isStoreMethod(node.expression)) {
      leaks.push(node.expression.getText());
    }
    ts.forEachChild(node, visit);
  };
  visit(source);
  return leaks;
}

function isStoredName(text: string): boolean {
  return STORED_NAME.test(text) || Object.values(RECORD_KINDS).some(({ prefix }) => text.startsWith(prefix));
}

function isStoreMethod(callee: ts.Expression): boolean {
  return (
    ts.isPropertyAccessExpression(callee) &&
    /\b(store|workflowStore)$/.test(callee.expression.getText()) &&
    STORE_METHODS.test(callee.name.text)
  );
}

/** The start of a worker tries the store before the layer exists, and other folders also have other kinds of store. */
function mayCallStore(path: string): boolean {
  return !path.startsWith('src/workflow/') || path.endsWith('/open-store.ts');
}

it('no other code names an internal record or event, and the engine calls the store only through the layer', () => {
  const leaks = outside.flatMap((path) =>
    leaksIn(syntaxOf(path), mayCallStore(path)).map((leak) => `${path}: ${leak}`),
  );

  expect(leaks).toEqual([]);
});

it('no other code imports the raw store calls of the layer', () => {
  expect(PRIVATE_FILES.filter((path) => !repositoryFiles.includes(path))).toEqual([]);
  expect(outside.filter((path) => importsOf(path).some((imported) => PRIVATE_FILES.includes(imported)))).toEqual([]);
});

it('each controller in the table of record kinds is a source file', () => {
  const files = Object.values(RECORD_KINDS).flatMap((row) =>
    'controller' in row ? `src/workflow/${row.controller}` : [],
  );

  expect(files.filter((path) => !repositoryFiles.includes(path))).toEqual([]);
});

it('the check finds stored names, private imports and store calls, and accepts entry points and named operations', () => {
  const source = parse(`
    import { RECORD_KINDS as kinds, recordKindOf } from './record-kinds.js';
    import { testWorkflow } from 'pulsework/testing';
    const names = ['pulsework/permit', \`pulsework/limiter/\${name}\`];
    await this.#store.append(key, event, times);
    await records.inboxes.append(key, event);
  `);

  expect(leaksIn(source, false)).toEqual([
    'RECORD_KINDS as kinds',
    'pulsework/permit',
    'pulsework/limiter/',
    'this.#store.append',
  ]);
});
