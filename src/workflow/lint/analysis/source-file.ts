// Follows values through the variables, fields and parameters of one file, without type information.
import type { SourceCode } from './linter-api.js';
import {
  ancestorsOf,
  isClass,
  isFunction,
  keyOf,
  methodCallOf,
  ownerOf,
  parentOf,
  patternOf,
  unwrap,
  type Call,
  type ClassNode,
  type Node,
} from './syntax.js';

/** A variable, or a field of a class. */
export interface Binding {
  /** Names for a variable. Class members and parameter names for a field. */
  readonly declarations: Node[];
  /** Names for a variable, and `this.name` expressions for a field. */
  readonly references: Node[];
}

/** For each function on a path of calls, the call that entered it. */
export type CallPath = ReadonlyMap<Node, Call>;

const NO_CALLS: CallPath = new Map();

export class SourceFile {
  /** All nodes, parents first. */
  readonly nodes: readonly Node[];
  readonly #source: SourceCode;
  readonly #bindings = new Map<Node, Binding>();
  readonly #fields = new Map<Node, Map<string, Binding>>();
  readonly #nodesByOwner = new Map<Node, Node[]>();
  readonly #callsByFunction = new Map<Node, Call[]>();

  constructor(source: SourceCode) {
    this.#source = source;
    this.nodes = this.subtreeOf(source.ast);
    for (const { defs, references } of source.scopeManager.scopes.flatMap(({ variables }) => variables)) {
      if (defs.length === 0) continue;
      const declarations = defs.map(({ name }) => name);
      const uses = references.map(({ identifier }) => identifier).filter((use) => !declarations.includes(use));
      const binding = { declarations, references: uses };
      for (const node of [...declarations, ...uses]) this.#bindings.set(node, binding);
    }
    for (const node of this.nodes) {
      append(this.#nodesByOwner, ownerOf(node), node);
      this.#indexField(node);
    }
    for (const node of this.nodes) {
      if (node.type === 'CallExpression') {
        for (const callee of this.functionsOf(node.callee, NO_CALLS)) append(this.#callsByFunction, callee, node);
      }
    }
  }

  textOf(node: Node): string {
    return this.#source.getText(node);
  }

  /** The node and its descendants, parents first. @param enters returns false to omit a node's descendants */
  subtreeOf(root: Node, enters: (node: Node) => boolean = () => true): Node[] {
    // A shorthand property may use one node as its key and its value.
    const found = new Set<Node>();
    const visit = (node: Node): void => {
      found.add(node);
      if (!enters(node)) return;
      for (const key of this.#source.visitorKeys[node.type] ?? []) {
        for (const child of [Reflect.get(node, key) as Node | readonly (Node | null)[] | null | undefined].flat()) {
          if (child !== null && child !== undefined) visit(child);
        }
      }
    };
    visit(root);
    return [...found];
  }

  /** The nodes that a function or field initialiser evaluates itself. Nested functions are listed without their bodies. */
  nodesOf(owner: Node): readonly Node[] {
    return this.#nodesByOwner.get(owner) ?? [];
  }

  bindingOf(node: Node): Binding | undefined {
    return this.#bindings.get(unwrap(node));
  }

  /** The calls in this file that name a function. */
  callsOf(callee: Node): readonly Call[] {
    return this.#callsByFunction.get(callee) ?? [];
  }

  /**
   * The expression, and every declaration and expression from which its value may have come.
   * @param path limits the arguments that a parameter can have; without it, those of all calls count
   */
  trace(expression: Node, path?: CallPath): Node[] {
    const found = new Set([unwrap(expression)]);
    for (const node of found) for (const origin of this.#originsOf(node, path)) found.add(unwrap(origin));
    return [...found];
  }

  /** The functions of this file that an expression may stand for. */
  functionsOf(expression: Node | undefined, path?: CallPath): Node[] {
    return expression === undefined ? [] : this.trace(expression, path).filter(isFunction);
  }

  /** The values of a property of the object literals that an expression may stand for. */
  propertyOf(expression: Node | undefined, name: string, path?: CallPath): Node[] {
    return (expression === undefined ? [] : this.trace(expression, path))
      .flatMap((node): readonly Node[] => (node.type === 'ObjectExpression' ? node.properties : []))
      .flatMap((property) => (property.type === 'Property' && keyOf(property) === name ? [property.value] : []));
  }

  /** The objects and keys from which a value may be read, as in `object.key` or `const { key } = object`. */
  membersOf(expression: Node): { readonly object: Node; readonly key: string | undefined }[] {
    return this.trace(expression).flatMap((node) => {
      if (node.type === 'MemberExpression') return [{ object: unwrap(node.object), key: keyOf(node) }];
      const property = parentOf(node);
      const pattern = property?.type === 'Property' ? parentOf(property) : undefined;
      return property !== undefined && pattern?.type === 'ObjectPattern'
        ? [{ object: pattern, key: keyOf(property) }]
        : [];
    });
  }

  /** The field or method `name` of a class. */
  fieldOf(classNode: Node, name: string): Binding {
    const fields = this.#fields.get(classNode) ?? new Map<string, Binding>();
    const field = fields.get(name) ?? { declarations: [], references: [] };
    this.#fields.set(classNode, fields.set(name, field));
    return field;
  }

  #originsOf(node: Node, path: CallPath | undefined): readonly Node[] {
    if (node.type === 'ConditionalExpression') return [node.consequent, node.alternate];
    if (node.type === 'LogicalExpression') return [node.left, node.right];
    if (node.type === 'MethodDefinition' || node.type === 'PropertyDefinition') return node.value ? [node.value] : [];
    const method = methodCallOf(node);
    if (method?.name === 'bind') return [method.receiver];
    const binding = this.#bindings.get(node);
    const assigned = (binding?.references ?? []).flatMap((use) => {
      const parent = parentOf(use);
      return parent?.type === 'AssignmentExpression' && unwrap(parent.left) === use ? [parent.right] : [];
    });
    return [...(binding?.declarations ?? []), ...assigned, ...this.#initialValuesOf(node, path)];
  }

  #initialValuesOf(name: Node, path: CallPath | undefined): readonly Node[] {
    const parent = parentOf(name);
    if (parent?.type === 'VariableDeclarator' && parent.id === name) return parent.init ? [parent.init] : [];
    if (parent?.type === 'Property' && this.#bindings.has(parent)) return [parent];
    if (parent?.type === 'FunctionDeclaration' && parent.id === name) return [parent];
    const owner = ownerOf(name);
    const index = isFunction(owner) ? owner.params.findIndex((parameter) => patternOf(parameter) === name) : -1;
    if (index < 0) return [];
    const calls = path === undefined ? this.callsOf(owner) : [path.get(owner)];
    return calls.flatMap((call) => call?.arguments[index] ?? []);
  }

  #indexField(node: Node): void {
    const isUse = readsMemberOfThis(node);
    const declaration = node.type === 'TSParameterProperty' ? patternOf(node) : node;
    const isDeclaration = ['MethodDefinition', 'PropertyDefinition', 'TSParameterProperty'].includes(node.type);
    if (!isUse && !isDeclaration) return;
    const name = declaration.type === 'Identifier' ? declaration.name : keyOf(node);
    const classNode = isUse ? classOfThis(node) : ancestorsOf(node).find(isClass);
    if (name === undefined || classNode === undefined) return;
    const field = this.fieldOf(classNode, name);
    if (isDeclaration) field.declarations.push(declaration);
    else {
      field.references.push(node);
      this.#bindings.set(node, field);
    }
  }
}

/** For `this.name`, and for the property in `const { name } = this`. */
function readsMemberOfThis(node: Node): boolean {
  if (node.type === 'MemberExpression') return unwrap(node.object).type === 'ThisExpression';
  const declarator = node.type === 'Property' ? ancestorsOf(node)[1] : undefined;
  return declarator?.type === 'VariableDeclarator' && declarator.init?.type === 'ThisExpression';
}

function classOfThis(node: Node): ClassNode | undefined {
  let owner = ownerOf(node);
  while (owner.type === 'ArrowFunctionExpression') owner = ownerOf(owner);
  const isMember = owner.type === 'PropertyDefinition' || parentOf(owner)?.type === 'MethodDefinition';
  return isMember ? ancestorsOf(owner).find(isClass) : undefined;
}

function append<Value>(lists: Map<Node, Value[]>, key: Node, value: Value): void {
  const list = lists.get(key);
  if (list === undefined) lists.set(key, [value]);
  else list.push(value);
}
