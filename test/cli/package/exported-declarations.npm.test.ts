// Whatever a project exports compiles with `declaration`. The compiler must then print each type that it infers, and
// fails on a type of the package that it can neither import nor write out.
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript-6';
import { expect, it } from 'vitest';
import { DEFAULT_TEMPLATE } from '../../../src/tools/cli/templates/default.js';
import { documentSamples } from '../../architecture/markdown.js';
import { PACKAGE_UNDER_TEST } from '../../support/package/packed-package.js';
import { UserProject } from '../../support/package/user-project.js';

const PACKAGE = PACKAGE_UNDER_TEST!;

/** Each program imports one entry point, although its types come from others. */
const LIBRARIES = {
  pulsework: `
    import { topic, type HandlerOptions, type Plugin, type Settlement, type Topic } from 'pulsework';
    export const { schema } = topic<string>('orders');
    export const renamed = <In, Out>(source: Topic<In, Out>) => ({ ...source, name: 'other' });
    export const withDefaults = (options: HandlerOptions) => ({ concurrency: 2, ...options });
    export const named = (plugin: Plugin) => ({ ...plugin, name: 'mine' });
    export const failed = (all: Settlement[]) => all.filter((each) => each.kind !== 'acknowledge');`,
  'pulsework/decorators': `
    import { Handler, Subscribe } from 'pulsework/decorators';
    export const Billing = () => Handler({ subscription: 'billing' });
    export const OnOrder = () => Subscribe('orders');
    export const OnOrders = () => Subscribe('orders', { batch: {} });`,
  'pulsework/workflow': `
    import { Query, Signal, Update, Workflow, defineWorkflow, type WorkflowClient, type WorkflowHistory } from 'pulsework/workflow';
    import { z } from 'zod';
    declare const client: WorkflowClient;
    const input = z.string();
    export const pack = defineWorkflow({ name: 'pack', version: 1, input, run: async (_, id) => id });
    export const decorators = [Workflow('a', { version: 1, input }), Signal(input), Query({ input }), Update({ input })] as const;
    export const start = client.start.bind(client);
    export const results = ({ journal }: WorkflowHistory) => journal.filter((entry) => entry.kind === 'completed');`,
  'pulsework/testing': `
    import { testRuntime } from 'pulsework/testing';
    export const setUp = async () => ({ ...(await testRuntime({ handlers: [] })), name: 'kit' });`,
  'pulsework/eslint': `
    import pulsework from 'pulsework/eslint';
    export default [pulsework.configs.recommended, { plugins: { pulsework } }];`,
};

function withDeclarationsExported(text: string): string {
  return text.replace(/^(?=(const|let|(abstract )?class|(async )?function) )/gm, 'export ');
}

/** The type of each constant of the package, and of the result of each function. */
function receivedTypes(): string[] {
  const manifest = JSON.parse(readFileSync(join(PACKAGE, 'package.json'), 'utf8')) as {
    exports: Record<string, { types?: string }>;
  };
  const entries = Object.entries(manifest.exports).flatMap(([entry, { types }]) =>
    types === undefined ? [] : [{ specifier: entry.replace('.', 'pulsework'), path: join(PACKAGE, types) }],
  );
  const paths = entries.map(({ path }) => path);
  const program = ts.createProgram(paths, { module: ts.ModuleKind.NodeNext, types: [], noLib: true });
  const checker = program.getTypeChecker();
  return entries.flatMap(({ specifier, path }) =>
    checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(path)!)!).flatMap((symbol) => {
      const { flags } = symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
      const type = `typeof import('${specifier}').${symbol.name}`;
      if (flags & ts.SymbolFlags.Function) return [`ReturnType<${type}>`];
      return flags & ts.SymbolFlags.Variable ? [type] : [];
    }),
  );
}

/** The types of the chunks that the build lets the compiler write out. */
function inlinedTypes(): string[] {
  const folder = 'dist/cjs/src/chunks';
  return readdirSync(join(PACKAGE, folder))
    .filter((file) => file.endsWith('.d.ts'))
    .flatMap((file) =>
      [...readFileSync(join(PACKAGE, folder, file), 'utf8').matchAll(/\$shared as (\w+)/g)].map(
        ([, name]) => `import('pulsework/${folder}/${file.replace('.d.ts', '')}').${name}`,
      ),
    );
}

function exportsOfValues(types: readonly string[]): string {
  const lines = types.map((type, index) => `export const value${index} = receive<${type}>();`);
  return ['declare function receive<T>(): T;', ...lines].join('\n');
}

it.each(['npm', 'pnpm'] as const)(
  'under %s, the samples of the manual and a new project compile with all their declarations exported',
  (manager) => {
    const files = [
      ...documentSamples().map(({ name, text }) => [name, text] as const),
      ...Object.entries(DEFAULT_TEMPLATE.sourceFiles).filter(([path]) => path.endsWith('.ts')),
    ].map(([path, text]) => [path, withDeclarationsExported(text)] as const);

    const errors = new UserProject(PACKAGE, manager).compile(Object.fromEntries(files));

    expect(files.filter(([, text]) => /^@Handler.*\nexport class/m.test(text)).length).toBeGreaterThan(20);
    // libsql does not export the namespace of its own types.
    expect(errors.filter((error) => !error.includes("is using name 'Libsql."))).toEqual([]);
  },
);

// pnpm shows a project fewer packages than npm does, so whatever compiles under it compiles under both.
it.each(Object.entries(LIBRARIES))('a library that imports only %s compiles in both module systems', (_, text) => {
  expect(new UserProject(PACKAGE, 'pnpm').compile({ 'library.mts': text, 'library.cts': text })).toEqual([]);
});

it('each constant, and the result of each function, can be exported', () => {
  const types = receivedTypes();

  expect(types).toContain("ReturnType<typeof import('pulsework').poison>");
  expect(new UserProject(PACKAGE, 'pnpm').compile({ 'values.ts': exportsOfValues(types) })).toEqual([]);
});

// This resolution ignores `exports`, so such a project could always name the types of the chunks.
it('under node10, each inlined type can be exported, and generic wrappers of the client keep short declarations', () => {
  const wrappers = `
    import type { WorkflowClient, WorkflowDefinition } from 'pulsework/workflow';
    declare const client: WorkflowClient;
    export const query = <W extends WorkflowDefinition>(workflow: W, name: any) => client.query(workflow, 'a', name, name);
    export const update = <W extends WorkflowDefinition>(workflow: W, name: any) => client.update(workflow, 'a', name, name);`;
  const options = { module: 'commonjs', moduleResolution: 'node10', ignoreDeprecations: '6.0', noEmit: false };
  const types = inlinedTypes();
  const project = new UserProject(PACKAGE, 'npm');

  const errors = project.compile(
    { 'wrappers.ts': wrappers, 'values.ts': exportsOfValues(types) },
    options,
    'typescript-6',
  );

  expect(types.length).toBeGreaterThan(10);
  expect(errors).toEqual([]);
  expect(project.read('wrappers.d.ts').length).toBeLessThan(2_000);
});
