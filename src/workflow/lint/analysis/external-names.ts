// Names the import or global that an expression stands for, whatever the file calls it.
import type { SourceFile } from './source-file.js';
import { parentOf, unwrap, type Node } from './syntax.js';

export interface ExternalName {
  /** Undefined for a global. */
  readonly module: string | undefined;
  /** The export or global and its members, as in `Date.now`. Empty for a whole module or its default export. */
  readonly name: string;
}

/** Bounds the search, because `node = node.next` refers to itself. */
const MAX_MEMBER_DEPTH = 4;

export function externalNameOf(file: SourceFile, expression: Node, depth = 0): ExternalName | undefined {
  const node = unwrap(expression);
  if (node.type === 'TSQualifiedName') return memberOf(externalNameOf(file, node.left), node.right.name);
  const direct = file.trace(node).flatMap((origin) => ownNameOf(file, origin) ?? [])[0];
  if (direct !== undefined || depth === MAX_MEMBER_DEPTH) return direct;
  return file
    .membersOf(node)
    .flatMap(({ object, key }) => memberOf(externalNameOf(file, object, depth + 1), key) ?? [])[0];
}

function memberOf(object: ExternalName | undefined, key: string | undefined): ExternalName | undefined {
  if (object === undefined || key === undefined) return undefined;
  return { module: object.module, name: object.name === '' ? key : `${object.name}.${key}` };
}

function ownNameOf(file: SourceFile, node: Node): ExternalName | undefined {
  if (node.type === 'CallExpression') {
    const [specifier] = node.arguments;
    const isRequire = node.callee.type === 'Identifier' && node.callee.name === 'require';
    return isRequire && specifier?.type === 'Literal' ? { module: String(specifier.value), name: '' } : undefined;
  }
  if (node.type !== 'Identifier') return undefined;
  if (file.bindingOf(node) !== undefined) return importedNameOf(node);
  return { module: undefined, name: ['globalThis', 'global'].includes(node.name) ? '' : node.name };
}

function importedNameOf(local: Node): ExternalName | undefined {
  const specifier = parentOf(local);
  const declaration = specifier && parentOf(specifier);
  if (declaration?.type !== 'ImportDeclaration') return undefined;
  const imported = specifier?.type === 'ImportSpecifier' ? specifier.imported : undefined;
  return { module: declaration.source.value, name: imported?.type === 'Identifier' ? imported.name : '' };
}

/** An import path of the project itself. */
const LOCAL_MODULE = /^([.~#]|@\/)/;

/** The name of the Pulsework export that a node stands for. A project may re-export it from a module of its own. */
export function pulseworkNameOf(file: SourceFile, node: Node): string | undefined {
  const { module, name } = externalNameOf(file, node) ?? {};
  if (module === undefined || name === undefined) return undefined;
  return module === 'pulsework/workflow' || LOCAL_MODULE.test(module) ? name : undefined;
}
