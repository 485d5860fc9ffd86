// Works out whether each function of a file runs as workflow code, in a step or in a query, by following its calls.
// A function that the calls do not clearly reach has no place, and the rules report nothing about what it does.
import { findEntryPoints, type EntryPoint } from './declared-workflows.js';
import { FlowUses } from './flow-uses.js';
import type { SourceCode } from './linter-api.js';
import { SourceFile, type CallPath } from './source-file.js';
import { isFunction, isWithin, methodCallOf, ownerOf, parentOf, startOf, type Call, type Node } from './syntax.js';

/** Where a function runs. Each step and each compensation is a place of its own. */
export interface Place {
  readonly kind: 'workflow' | 'query' | 'step' | 'compensation';
}

const WORKFLOW: Place = { kind: 'workflow' };
const QUERY: Place = { kind: 'query' };

/** Built-in methods that run their callback as a part of the calling code. Any other function might run it in a step. */
const INLINE_CALLERS =
  /^(then|catch|finally|forEach|map|flatMap|filter|some|every|find(Last)?(Index)?|reduce(Right)?|sort|toSorted|from|groupBy|replace(All)?)$/;

const analysed = new WeakMap<Node, WorkflowCode>();

/** The rules share one analysis. @returns undefined for a file without workflow code, unless `otherFiles` matches it */
export function workflowCodeOf(source: SourceCode, otherFiles?: RegExp): WorkflowCode | undefined {
  const hasWorkflow = /\b(Workflow|defineWorkflow|ExtendedFlow)\b/.test(source.text);
  if (!hasWorkflow && otherFiles?.test(source.text) !== true) return undefined;
  // An editor may run the linter on its own, older Node, which lacks `getOrInsertComputed`.
  const code = analysed.get(source.ast) ?? new WorkflowCode(new SourceFile(source));
  analysed.set(source.ast, code);
  return code;
}

export function isStep({ kind }: Place): boolean {
  return kind === 'step' || kind === 'compensation';
}

export class WorkflowCode {
  readonly file: SourceFile;
  readonly flow: FlowUses;
  readonly #places = new Map<Node, Set<Place>>();
  readonly #handlers = new Set<Node>();
  readonly #entryPoints: readonly EntryPoint[];
  readonly #visits = new Map<Place, Set<string>>();

  constructor(file: SourceFile, entryPoints: readonly EntryPoint[] = findEntryPoints(file)) {
    this.#entryPoints = entryPoints;
    this.file = file;
    this.flow = new FlowUses(file, this.#entryPoints);
    for (const { owner, kind } of this.#entryPoints) {
      if (kind === 'handler') this.#handlers.add(owner);
      this.#enter(owner, kind === 'query' ? QUERY : WORKFLOW, new Map());
    }
    // Callers go first, because a helper that only a step calls is not workflow code, even if it takes `flow`.
    const helpers = file.nodes.filter((node) => this.#usesFlow(node));
    for (const helper of [...helpers.filter((node) => file.callsOf(node).length === 0), ...helpers]) {
      if (!this.#places.has(helper)) this.#enter(helper, WORKFLOW, new Map());
    }
  }

  /** The places in which a node is evaluated. */
  placesOf(node: Node): Place[] {
    return [...(this.#places.get(ownerOf(node)) ?? [])];
  }

  isInWorkflowCode(node: Node): boolean {
    return this.placesOf(node).includes(WORKFLOW);
  }

  /** Whether a node is directly in a signal or update handler. */
  isInHandler(node: Node): boolean {
    return this.#handlers.has(ownerOf(node));
  }

  /** Whether a node is directly in a field initialiser or the constructor of a workflow class. */
  isInConstruction(node: Node): boolean {
    return this.#entryPoints.some(({ owner, kind }) => kind === 'construction' && owner === ownerOf(node));
  }

  isRunFunction(node: Node): boolean {
    return this.#entryPoints.some(({ owner, kind }) => kind === 'run' && owner === node);
  }

  /** Whether a node belongs to the module, or to a function that declares a workflow. */
  isOutsideWorkflows(node: Node): boolean {
    const owner = ownerOf(node);
    if (owner.type === 'Program') return true;
    return !this.#places.has(owner) && this.#entryPoints.some((entry) => isWithin(entry.owner, owner));
  }

  /** Whether a declaration is the input of a workflow, or a part of it. */
  isInput(declaration: Node): boolean {
    return this.#entryPoints.some(
      ({ owner, kind }) =>
        kind === 'run' && isFunction(owner) && owner.params.slice(1).some((input) => isWithin(declaration, input)),
    );
  }

  #usesFlow(node: Node): boolean {
    if (!isFunction(node)) return false;
    return this.flow.hasFlowParameter(node) || this.file.nodesOf(node).some((own) => this.flow.operationOf(own));
  }

  #enter(owner: Node, place: Place, path: CallPath): void {
    const call = path.get(owner);
    const visit = `${owner.type} ${startOf(owner)} ${call === undefined ? '' : startOf(call)}`;
    const visits = this.#visits.get(place) ?? new Set();
    if (visits.has(visit)) return;
    this.#visits.set(place, visits.add(visit));
    this.#places.set(owner, (this.#places.get(owner) ?? new Set<Place>()).add(place));
    for (const node of this.file.nodesOf(owner)) {
      if (node.type === 'CallExpression') this.#followCall(node, place, path);
      else if (node.type === 'NewExpression' && this.file.textOf(node.callee) === 'Promise') {
        this.#enterAll(node.arguments, place, path);
      } else if (node.type === 'MemberExpression') {
        this.#enterAll(this.file.functionsOf(node).filter(isGetter), place, path);
      } else if (isFunction(node) && isStep(place)) this.#enter(node, place, path);
    }
  }

  #enterAll(expressions: readonly (Node | undefined)[], place: Place, path: CallPath): void {
    for (const expression of expressions) {
      for (const owner of this.file.functionsOf(expression, path)) this.#enter(owner, place, path);
    }
  }

  #followCall(call: Call, place: Place, path: CallPath): void {
    const operation = this.flow.operationOf(call);
    if (operation !== undefined && !isStep(place)) {
      this.#followOperation(operation.name, call, path);
      return;
    }
    const callees = this.file.functionsOf(call.callee, path);
    for (const callee of callees) this.#enter(callee, place, new Map(path).set(callee, call));
    if (callees.length === 0 && INLINE_CALLERS.test(methodCallOf(call)?.name ?? '')) {
      this.#enterAll(call.arguments, place, path);
    }
  }

  #followOperation(name: string | undefined, { arguments: given }: Call, path: CallPath): void {
    if (name === 'query') this.#enterAll(given, QUERY, path);
    if (name === 'scope' || name === 'condition') this.#enterAll(given, WORKFLOW, path);
    if (name === 'onSignal' || name === 'onUpdate') {
      for (const handler of this.file.functionsOf(given[1], path)) this.#handlers.add(handler);
      this.#enterAll([given[1], ...this.file.propertyOf(given[2], 'validate', path)], WORKFLOW, path);
    }
    if (name !== 'step' && name !== 'map' && name !== 'child') return;
    const [work, options] = given.slice(name === 'map' ? 2 : 1);
    if (name !== 'child') this.#enterAll([work], { kind: 'step' }, path);
    for (const compensate of this.file.propertyOf(options, 'compensate', path)) {
      this.#enterAll([compensate, ...this.file.propertyOf(compensate, 'run', path)], { kind: 'compensation' }, path);
    }
  }
}

function isGetter(owner: Node): boolean {
  const member = parentOf(owner);
  return member?.type === 'MethodDefinition' && member.kind === 'get';
}
