// Reports a step that changes the state of its workflow. A replay skips the step, so the change is lost.
import { isInjected } from '../analysis/services.js';
import type { Binding } from '../analysis/source-file.js';
import {
  accessOn,
  ancestorsOf,
  callOf,
  endOf,
  isFunction,
  isLoop,
  isWithin,
  isWriteTarget,
  keyOf,
  parentOf,
  startOf,
  unwrap,
  type Node,
} from '../analysis/syntax.js';
import { isStep, type Place, type WorkflowCode } from '../analysis/workflow-code.js';
import type { Rule } from './rule.js';

const MUTATORS = /^(push|unshift|pop|shift|splice|sort|reverse|fill|add|set|delete|clear)$/;

/** A use of a variable or field, such as `order.lines.push(line)`. */
interface Access {
  readonly root: Node;
  /** The expression that is read or changed: `order.lines`. */
  readonly target: Node;
  /** The keys that lead from the root to the target. A computed key is undefined, and matches every key. */
  readonly keys: readonly (string | undefined)[];
  readonly isWrite: boolean;
}

export const noMutationInStep: Rule = {
  description: 'Disallow steps that change variables or fields of their workflow',
  check: (node, code) => {
    const target = findLostChange(node, code);
    if (target === undefined) return undefined;
    return `This step changes \`${target}\`, but a replay skips finished steps, so the change is lost after a restart. Return the value from the step, and change \`${target}\` after \`await\`.`;
  },
};

/** Returns the text of what a step changes at this node, if a replay loses that change. Workers call it at their start. */
export function findLostChange(node: Node, code: WorkflowCode): string | undefined {
  const binding = unwrap(node) === node ? code.file.bindingOf(node) : undefined;
  const steps = binding?.references.includes(node) === true ? code.placesOf(node).filter(isStep) : [];
  if (binding === undefined || steps.length === 0) return undefined;
  const write = accessAt(node, code);
  if (!write.isWrite || !(isLost(write, binding, code) || isLostInList(write, binding, code))) return undefined;
  return code.file.textOf(write.target);
}

/** Whether code outside the step depends on a write to `binding`. */
function isLost(write: Access, binding: Binding, code: WorkflowCode): boolean {
  if (isLocalTo(code.placesOf(write.root).filter(isStep), binding, code)) return false;
  const reads = binding.references.map((use) => accessAt(use, code)).filter(({ isWrite }) => !isWrite);
  return reads.some((read) => overlaps(read, write) && observes(read, write, binding, code));
}

/** A write to the item of a `for...of` loop or of `flow.map` also changes the list. */
function isLostInList(write: Access, item: Binding, code: WorkflowCode): boolean {
  const list = item.references.some(isWriteTarget) ? undefined : listOf(item, code);
  let root = list && unwrap(list);
  while (root?.type === 'MemberExpression' && code.file.bindingOf(root) === undefined) root = unwrap(root.object);
  const binding = root && code.file.bindingOf(root);
  if (root === undefined || binding === undefined) return false;
  const keys = [...accessAt(root, code).keys, '0', ...write.keys];
  return isLost({ ...write, keys }, { ...binding, references: binding.references.filter((use) => use !== root) }, code);
}

function listOf({ declarations: [name] }: Binding, { flow }: WorkflowCode): Node | undefined {
  const [owner, outer, loop] = name === undefined ? [] : ancestorsOf(name);
  if (loop?.type === 'ForOfStatement' && loop.left === outer) return loop.right;
  const isItem = owner !== undefined && isFunction(owner) && owner.params[0] === name;
  return isItem && outer?.type === 'CallExpression' && flow.operationOf(outer)?.name === 'map'
    ? outer.arguments[1]
    : undefined;
}

function accessAt(root: Node, code: WorkflowCode): Access {
  const keys: (string | undefined)[] = [];
  let target = root;
  for (let access = accessOn(target); access !== undefined; access = accessOn(target)) {
    if (callOf(access) !== undefined) {
      return { root, target, keys, isWrite: mutates(keyOf(access) ?? '', root, keys, code) };
    }
    keys.push(keyOf(access));
    target = access;
  }
  return { root, target, keys, isWrite: isWriteTarget(target) || isTargetOfAssign(target, code) };
}

function isTargetOfAssign(node: Node, { file }: WorkflowCode): boolean {
  const call = parentOf(node);
  return call?.type === 'CallExpression' && call.arguments[0] === node && file.textOf(call.callee) === 'Object.assign';
}

/** Whether a method changes its receiver. Without types, the receiver's initial value tells data from a service. */
function mutates(method: string, root: Node, keys: Access['keys'], code: WorkflowCode): boolean {
  const { file } = code;
  if (!MUTATORS.test(method) || file.trace(root).some((origin) => isInjected(code, origin))) return false;
  const values = keys
    .reduce<Node[]>((objects, key) => objects.flatMap((object) => file.propertyOf(object, key ?? '')), [root])
    .flatMap((value) => file.trace(value));
  const isBuiltIn = (value: Node): boolean =>
    value.type === 'ArrayExpression' ||
    (value.type === 'NewExpression' && /^(Array|Map|Set)$/.test(file.textOf(value.callee)));
  // The input and the results of steps are always data.
  const isData = (origin: Node): boolean =>
    (origin.type === 'AwaitExpression' && code.isInWorkflowCode(origin)) || code.isInput(origin);
  return values.some(isBuiltIn) || file.trace(root).some(isData);
}

function isLocalTo(steps: readonly Place[], { declarations }: Binding, code: WorkflowCode): boolean {
  return declarations.some((name) => code.placesOf(name).some((place) => steps.includes(place)));
}

function overlaps(read: Access, write: Access): boolean {
  return read.keys.every((key, index) => key === undefined || (write.keys[index] ?? key) === key);
}

/** Whether a read would have seen the write, and runs again when the step does not. */
function observes(read: Access, write: Access, binding: Binding, code: WorkflowCode): boolean {
  const writers = code.placesOf(write.root);
  // Steps may share a cache or a connection, if it belongs to the module or each of them creates it when it is missing.
  const isShared = isCreatedOnDemand(write) || !belongsToWorkflow(write.root, binding, code);
  return code.placesOf(read.root).some((place) => {
    if (writers.includes(place) || (isShared && isStep(place))) return false;
    return place.kind === 'query' || place.kind === 'compensation' || !runsEarlier(read.root, write.root, code);
  });
}

function isCreatedOnDemand({ target }: Access): boolean {
  const assignment = parentOf(target);
  return assignment?.type === 'AssignmentExpression' && ['??=', '||='].includes(assignment.operator);
}

function belongsToWorkflow(root: Node, { declarations }: Binding, code: WorkflowCode): boolean {
  return root.type === 'MemberExpression' || declarations.some((name) => code.isInWorkflowCode(name));
}

/** Whether two nodes are in statements of one block that run once, with the read first. */
function runsEarlier(read: Node, write: Node, code: WorkflowCode): boolean {
  const outer = ancestorsOf(read);
  const common = outer.findIndex((ancestor) => isWithin(write, ancestor));
  const isDeferred = outer.slice(0, common).some((ancestor) => isFunction(ancestor) && !isStepArgument(ancestor, code));
  const shared = outer[common];
  if (isDeferred || shared?.type !== 'BlockStatement' || endOf(read) > startOf(write)) return false;
  const declarations = code.file.bindingOf(write)?.declarations ?? [];
  return !outer.slice(common).some((loop) => isLoop(loop) && !declarations.some((name) => isWithin(name, loop)));
}

function isStepArgument(owner: Node, { flow }: WorkflowCode): boolean {
  const call = parentOf(owner);
  return call !== undefined && ['step', 'map'].includes(flow.operationOf(call)?.name ?? '');
}
