// Reports workflow code that reads `process.env`, directly or through a variable or field of the same file.
import { externalNameOf } from '../analysis/external-names.js';
import type { SourceFile } from '../analysis/source-file.js';
import { isFunction, keyOf, ownerOf, parentOf, unwrap, type Node } from '../analysis/syntax.js';
import type { WorkflowCode } from '../analysis/workflow-code.js';
import type { Rule } from './rule.js';

/** Any other call, and `new`, may create a client or a topic, which workflow code only passes on. */
const CONVERSIONS = /^(Number|String|Boolean|BigInt)$|(^|\.)(parse(Int|Float)?|split|trim|to(Lower|Upper)Case)$/;

export const noEnvironmentRead: Rule = {
  description: 'Disallow reading process.env outside steps',
  check: (node, code) => {
    const { file } = code;
    if (!isWholeReference(file, node) || !isChecked(code, node)) return undefined;
    // A local variable is reported where it receives its value.
    if (file.trace(node).some((origin) => origin !== node && isChecked(code, origin))) return undefined;
    if (!comesFromEnvironment(file, node, new Set())) return undefined;
    const text = file.textOf(node);
    return `\`${text}\` comes from the environment, so a replay after a deploy can see another value. Read it inside a step, as in \`await flow.step(name, () => ${text})\`.`;
  },
};

/** Accepts `settings.fee`, but not its part `settings`. */
function isWholeReference(file: SourceFile, node: Node): boolean {
  const parent = parentOf(node);
  if (parent?.type === 'MemberExpression' && unwrap(parent.object) === node) return false;
  if (node.type === 'MemberExpression') return true;
  return node.type === 'Identifier' && file.bindingOf(node)?.references.includes(node) === true;
}

/** A constructor or a field initialiser may keep a setting that only steps read. */
function isChecked(code: WorkflowCode, node: Node): boolean {
  const owner = ownerOf(node);
  const member = parentOf(owner);
  const isConstructor = member?.type === 'MethodDefinition' && member.kind === 'constructor';
  return code.isInWorkflowCode(node) && isFunction(owner) && !isConstructor;
}

function comesFromEnvironment(file: SourceFile, node: Node, seen: Set<Node>): boolean {
  if (seen.has(node)) return false;
  seen.add(node);
  const { module, name } = externalNameOf(file, node) ?? {};
  if (/^(node:)?process\.env(\.|$)/.test([module, name].filter(Boolean).join('.'))) return true;
  const parts = file.trace(node).flatMap((origin) => partsOf(file, origin));
  return parts.some((part) => comesFromEnvironment(file, unwrap(part), seen));
}

/** The expressions from which a value is computed. */
function partsOf(file: SourceFile, node: Node): readonly Node[] {
  if (node.type === 'BinaryExpression' || node.type === 'LogicalExpression') return [node.left, node.right];
  if (node.type === 'UnaryExpression') return [node.argument];
  if (node.type === 'ConditionalExpression') return [node.test, node.consequent, node.alternate];
  if (node.type === 'TemplateLiteral') return node.expressions;
  if (node.type === 'CallExpression') {
    return CONVERSIONS.test(file.textOf(node.callee)) ? [node.callee, ...node.arguments] : [];
  }
  if (node.type !== 'MemberExpression') return [];
  return [node.object, ...file.propertyOf(node.object, keyOf(node) ?? '')];
}
