// Finds the functions that the engine calls, in `@Workflow` classes and in calls of `defineWorkflow`.
import { pulseworkNameOf } from './external-names.js';
import type { SourceFile } from './source-file.js';
import { isClass, isFunction, keyOf, patternOf, unwrap, type ClassNode, type MemberNode, type Node } from './syntax.js';

export interface EntryPoint {
  /** A function or a field initialiser. */
  readonly owner: Node;
  readonly kind: 'run' | 'construction' | 'handler' | 'query';
}

const KIND_BY_DECORATOR = new Map<string | undefined, EntryPoint['kind']>([
  ['Signal', 'handler'],
  ['Update', 'handler'],
  ['Query', 'query'],
]);

export function findEntryPoints(file: SourceFile): EntryPoint[] {
  return file.nodes.flatMap((node): EntryPoint[] => {
    if (isClass(node)) {
      if (!decoratorsOf(file, node).includes('Workflow')) return [];
      return entryPointsOfClass(file, node, (method) =>
        decoratorsOf(file, method).flatMap((decorator) => KIND_BY_DECORATOR.get(decorator) ?? []),
      );
    }
    if (node.type !== 'CallExpression' || pulseworkNameOf(file, node.callee) !== 'defineWorkflow') return [];
    const functions = file.propertyOf(node.arguments[0], 'run').flatMap((run) => file.functionsOf(run));
    return functions.map((owner) => ({ owner, kind: 'run' }));
  });
}

/** The parameter in which the engine passes `flow`. */
export function flowParameterOf({ owner, kind }: EntryPoint): Node | undefined {
  const index = { run: 0, handler: 1, query: undefined, construction: undefined }[kind];
  const parameter = isFunction(owner) && index !== undefined ? owner.params[index] : undefined;
  return parameter && patternOf(parameter);
}

/** @param kindsOf tells what the decorators of a method declare */
export function entryPointsOfClass(
  file: SourceFile,
  { body }: ClassNode,
  kindsOf: (method: MemberNode) => EntryPoint['kind'][],
): EntryPoint[] {
  return body.body.flatMap((member): EntryPoint[] => {
    if ((member.type !== 'MethodDefinition' && member.type !== 'PropertyDefinition') || member.static) return [];
    const name = keyOf(member);
    if (name === 'run') return file.functionsOf(member).map((owner) => ({ owner, kind: 'run' }));
    if (member.type === 'PropertyDefinition') return [{ owner: member, kind: 'construction' }];
    const kinds = name === 'constructor' ? (['construction'] as const) : kindsOf(member);
    return kinds.flatMap((kind) => file.functionsOf(member).map((owner) => ({ owner, kind })));
  });
}

function decoratorsOf(file: SourceFile, node: Partial<Pick<ClassNode, 'decorators'>>): (string | undefined)[] {
  // A JavaScript parser sets no `decorators`.
  return (node.decorators ?? []).map(({ expression }) => {
    const call = unwrap(expression);
    return call.type === 'CallExpression' ? pulseworkNameOf(file, call.callee) : undefined;
  });
}
