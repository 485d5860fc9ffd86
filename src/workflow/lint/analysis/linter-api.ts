// The part of the rule API that ESLint and oxlint have in common, as far as the rules use it.
import type { Node } from './syntax.js';

export interface RuleContext {
  readonly sourceCode: SourceCode;
  report(problem: { readonly node: Node; readonly message: string }): void;
}

export interface SourceCode {
  readonly ast: Node;
  readonly text: string;
  readonly visitorKeys: Readonly<Record<string, readonly string[] | undefined>>;
  readonly scopeManager: { readonly scopes: readonly { readonly variables: readonly Variable[] }[] };
  getText(node: Node): string;
}

export interface Variable {
  /** Empty for a global. */
  readonly defs: readonly { readonly name: Node }[];
  readonly references: readonly { readonly identifier: Node }[];
}
