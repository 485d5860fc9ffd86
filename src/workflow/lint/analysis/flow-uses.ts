// Recognises the `flow` object and the operations that are called on it.
import { flowParameterOf, type EntryPoint } from './declared-workflows.js';
import { pulseworkNameOf } from './external-names.js';
import type { SourceFile } from './source-file.js';
import { accessOn, isFunction, methodCallOf, parentOf, patternOf, unwrap, type Node } from './syntax.js';

/** The methods of `flow` that return a promise. */
const ASYNC_OPERATIONS = new Set<string | undefined>([
  'all',
  'callback',
  'child',
  'collect',
  'condition',
  'continueAsNew',
  'handlersFinished',
  'map',
  'publish',
  'race',
  'scope',
  'signal',
  'sleep',
  'startChild',
  'step',
]);

/** The other methods that record something or depend on the order of calls. A step may call those that remain. */
const SYNC_OPERATIONS = new Set<string | undefined>([
  'onSignal',
  'onUpdate',
  'patched',
  'query',
  'random',
  'setAttributes',
  'shouldContinue',
  'uuid',
  'write',
]);

const HANDLE_OPERATIONS = new Set(['cancel', 'result', 'signal']);

export interface Operation {
  /** The method of `flow`. Undefined for a method of another workflow's handle. */
  readonly name: string | undefined;
  readonly isAsync: boolean;
}

export class FlowUses {
  readonly #file: SourceFile;
  readonly #parameters: ReadonlySet<Node | undefined>;
  readonly #operations = new Map<Node, Operation>();

  constructor(file: SourceFile, entryPoints: readonly EntryPoint[]) {
    this.#file = file;
    this.#parameters = new Set(entryPoints.map(flowParameterOf));
    for (const node of file.nodes) {
      const operation = this.#findOperation(node);
      if (operation !== undefined) this.#operations.set(node, operation);
    }
  }

  isFlow(expression: Node): boolean {
    return this.#file.trace(expression).some((node) => this.#parameters.has(node) || this.#hasFlowType(node));
  }

  hasFlowParameter(node: Node): boolean {
    return isFunction(node) && node.params.some((parameter) => this.#hasFlowType(patternOf(parameter)));
  }

  operationOf(node: Node): Operation | undefined {
    return this.#operations.get(node);
  }

  /** The member of `flow` that an expression stands for, such as `cancelled`. */
  memberOf(expression: Node): string | undefined {
    return this.#file.membersOf(expression).find(({ object }) => this.isFlow(object))?.key;
  }

  /** Whether a node starts a durable operation, or calls a function that does. An imported helper does if it gets `flow`. */
  startsOperation(node: Node, seen = new Set<Node>()): boolean {
    if (node.type !== 'CallExpression' || seen.has(node)) return false;
    seen.add(node);
    const operation = this.operationOf(node);
    if (operation !== undefined) return operation.isAsync;
    const callees = this.#file.functionsOf(node.callee);
    if (callees.length === 0) return node.arguments.some((argument) => this.isFlow(argument));
    return callees.some((callee) => this.#file.subtreeOf(callee).some((inner) => this.startsOperation(inner, seen)));
  }

  /** Whether a value may give its receiver access to `flow`, or to a promise that `flow` returned. */
  carriesFlow(expression: Node): boolean {
    const values = new Set([expression]);
    for (const value of values) {
      const holdsFunction = isFunction(unwrap(value));
      for (const node of this.#file.subtreeOf(value, ({ type }) => holdsFunction || type !== 'AwaitExpression')) {
        const isWhole = accessOn(node) === undefined;
        if (isWhole && (node.type === 'ThisExpression' || this.#isFlowReference(node))) return true;
        if (this.operationOf(node)?.isAsync === true || this.#hasPromiseType(node)) return true;
        for (const origin of this.#valuesIn(node)) values.add(origin);
      }
    }
    return false;
  }

  #isFlowReference(node: Node): boolean {
    return this.#file.bindingOf(node) !== undefined && this.isFlow(node);
  }

  /** The values of a variable or field, and those that are added to it. */
  #valuesIn(node: Node): Node[] {
    const binding = this.#file.bindingOf(node);
    if (binding === undefined) return [];
    const added = binding.references.flatMap((use): readonly Node[] => {
      const call = parentOf(accessOn(use) ?? use);
      return call?.type === 'CallExpression' && /^(push|add|set)$/.test(methodCallOf(call)?.name ?? '') && accessOn(use)
        ? call.arguments
        : [];
    });
    return [...this.#file.trace(node), ...added].filter((value) => value !== node && !this.isFlow(value));
  }

  #hasPromiseType(node: Node): boolean {
    return node.type === 'TSTypeReference' && /^(Promise|PromiseLike|Scope)$/.test(this.#file.textOf(node.typeName));
  }

  #findOperation(node: Node): Operation | undefined {
    if (node.type !== 'CallExpression') return undefined;
    const name = this.memberOf(node.callee);
    if (ASYNC_OPERATIONS.has(name) || SYNC_OPERATIONS.has(name)) return { name, isAsync: ASYNC_OPERATIONS.has(name) };
    const method = methodCallOf(node);
    const isOnHandle = method !== undefined && HANDLE_OPERATIONS.has(method.name) && this.#isHandle(method.receiver);
    return isOnHandle ? { name: undefined, isAsync: true } : undefined;
  }

  #isHandle(expression: Node): boolean {
    return this.#file.trace(expression).some((node) => {
      const call = node.type === 'AwaitExpression' ? unwrap(node.argument) : node;
      return call.type === 'CallExpression' && ['handle', 'startChild'].includes(this.memberOf(call.callee) ?? '');
    });
  }

  #hasFlowType(declaration: Node): boolean {
    const annotation = 'typeAnnotation' in declaration ? declaration.typeAnnotation : undefined;
    if (annotation?.type !== 'TSTypeAnnotation') return false;
    const types = new Set<Node>([annotation.typeAnnotation]);
    for (const type of types) {
      if (type.type === 'TSTypeReference' && pulseworkNameOf(this.#file, type.typeName) === 'ExtendedFlow') return true;
      for (const part of this.#partsOf(type)) types.add(part);
    }
    return false;
  }

  /** The members of a union, the type behind a local alias, or the argument of `Pick`. */
  #partsOf(type: Node): readonly Node[] {
    if (type.type === 'TSUnionType' || type.type === 'TSIntersectionType') return type.types;
    if (type.type !== 'TSTypeReference') return [];
    if (/^(Pick|Omit|Readonly)$/.test(this.#file.textOf(type.typeName))) {
      return type.typeArguments?.params.slice(0, 1) ?? [];
    }
    return (this.#file.bindingOf(type.typeName)?.declarations ?? []).flatMap((name) => {
      const alias = parentOf(name);
      return alias?.type === 'TSTypeAliasDeclaration' ? [alias.typeAnnotation] : [];
    });
  }
}
