// Turns the declarations of a release into a program that imports every export from the installed package.
// The released declaration of each export stays in its file under another name, so its probes can use that file's scope.
import { join, relative } from 'node:path';
import ts from 'typescript-6';
import type { Declarations } from './declarations.js';
import { ProbeWriter, RELEASED_PREFIX } from './probes.js';

export interface ProbeLine {
  readonly title: string;
  /** One line of source. */
  readonly text: string;
}

export interface ProgramFile {
  /** From the project's folder. */
  readonly path: string;
  readonly declarations: string;
  readonly probes: readonly ProbeLine[];
}

interface Export {
  readonly entry: string;
  readonly name: string;
  readonly symbol: ts.Symbol;
}

export function releasedProgram({ folder, entries }: Declarations): ProgramFile[] {
  const roots = [...entries.values()].map((path) => join(folder, path));
  const options = { module: ts.ModuleKind.NodeNext, strict: true, lib: ['lib.es2023.d.ts'], types: [] };
  const program = ts.createProgram(roots, options);
  const checker = program.getTypeChecker();
  const exports = [...entries].flatMap(([entry, path]) =>
    checker
      .getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(join(folder, path))!)!)
      .map((each) => ({
        entry,
        name: each.name,
        symbol: each.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(each) : each,
      })),
  );
  const writer = new ProbeWriter(checker, new Set(exports.map(({ symbol }) => symbol)));
  const imports = exports.map(({ entry, name }, index) => ({
    title: `${name}: import from ${entry}`,
    text: `import { ${name} as imported${index} } from '${entry}';`,
  }));
  const distinct = [...new Map(exports.map((each) => [each.symbol, each])).values()];
  return [
    { path: 'imports.ts', declarations: '', probes: imports },
    ...program
      .getSourceFiles()
      .filter(({ fileName }) => fileName.startsWith(folder))
      .map((file) => ({
        path: relative(folder, file.fileName).replace(/\.d\.ts$/, '.ts'),
        ...rewrite(file, distinct, writer),
      })),
  ];
}

function rewrite(file: ts.SourceFile, exports: readonly Export[], writer: ProbeWriter): Omit<ProgramFile, 'path'> {
  const declarationsOf = ({ declarations = [] }: ts.Symbol) =>
    declarations.filter((node) => node.getSourceFile() === file);
  const own = exports.filter(({ symbol }) => declarationsOf(symbol).length > 0);
  const renamed = own
    .flatMap(({ symbol }) => declarationsOf(symbol).map((node) => ts.getNameOfDeclaration(node)!.getStart()))
    .toSorted((a, b) => b - a)
    .reduce((text, at) => text.slice(0, at) + RELEASED_PREFIX + text.slice(at), file.text);
  const imports = own.map(
    ({ entry, name, symbol }) => `import { ${name} as ${symbol.name} } from '${entry}'; export { ${symbol.name} };\n`,
  );
  const probes = own
    .flatMap(({ symbol }) => declarationsOf(symbol).flatMap((node) => writer.probesOf(symbol.name, node)))
    .map(({ title, code }, index) => ({ title, text: `export function probe${index}${code}` }));
  return { declarations: imports.join('') + renamed, probes };
}
