// Lists the members of every exported class and interface of a checkout.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import ts from 'typescript-6';

/**
 * Maps `entry kind Name` to its member names, separated by spaces. Optional members end in `?`.
 * `entry union Name` lists the strings of a union type, such as the error codes.
 */
export function apiMembers(root: string): Record<string, string> {
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as {
    exports: Record<string, string | { default: string }>;
  };
  const entries = Object.entries(exports).flatMap(([entry, target]) =>
    typeof target === 'string'
      ? []
      : [{ entry, file: join(root, target.default.replace(/^\.\/dist\/(.*)\.js$/, '$1.ts')) }],
  );
  const program = ts.createProgram(
    entries.map(({ file }) => file),
    { module: ts.ModuleKind.NodeNext, strict: true, lib: ['lib.es2023.d.ts'], types: [] },
  );
  const checker = program.getTypeChecker();
  const api: Record<string, string> = {};
  for (const { entry, file } of entries) {
    for (const exported of checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)!)!)) {
      const symbol = exported.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
      const kind = symbol.flags & ts.SymbolFlags.Value ? 'value' : 'type';
      const type = checker.getDeclaredTypeOfSymbol(symbol);
      const members = type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection) ? type.getProperties() : [];
      api[`${entry.replace('.', 'pulsework')} ${kind} ${exported.name}`] = members
        .filter(
          (member) => /^[a-z]/i.test(member.name) && !member.getJsDocTags().some(({ name }) => name === 'internal'),
        )
        .map(({ name, flags }) => (flags & ts.SymbolFlags.Optional ? `${name}?` : name))
        .join(' ');
      const strings = type.isUnion() ? type.types.filter((each) => each.isStringLiteral()) : [];
      if (strings.length > 0) {
        api[`${entry.replace('.', 'pulsework')} union ${exported.name}`] = strings.map(({ value }) => value).join(' ');
      }
    }
  }
  return api;
}
