// Chooses the type arguments with which a probe uses a generic declaration.
import type ts from 'typescript-6';

export type TypeParameters = readonly ts.TypeParameterDeclaration[];

export interface Instantiation {
  readonly kind: 'generic' | 'defaults' | keyof typeof SAMPLES;
  /** The probe function's own type parameters, if it is generic. */
  readonly parameters: string;
  /** Otherwise, local aliases with the names of the declaration's type parameters. */
  readonly aliases: string;
}

const CLASS = 'abstract new (...args: never[]) => unknown';

/** Conditional types often tell the members of a union apart, such as a workflow's name, class and definition. */
const SAMPLES = {
  constraints: (constraint) => constraint,
  never: () => 'never',
  strings: (constraint, isUnion) =>
    isUnion ? `Extract<${constraint}, string>` : constraint === 'unknown' ? 'string' : constraint,
  classes: (constraint, isUnion) => (isUnion ? `Extract<${constraint}, ${CLASS}>` : constraint),
  objects: (constraint, isUnion) => (isUnion ? `Exclude<${constraint}, string | (${CLASS})>` : constraint),
} satisfies Record<string, (constraint: string, isUnion: boolean) => string>;

/** The source text on one line, without comments. */
export function textOf(node: ts.Node): string {
  return node
    .getText()
    .replace(/\/\*.*?\*\//gs, '')
    .replace(/\s*\n\s*/g, ' ');
}

export function instantiationsOf(parameters: TypeParameters, checker: ts.TypeChecker): Instantiation[] {
  if (parameters.length === 0) return [{ kind: 'generic', parameters: '', aliases: '' }];
  const constraintOf = ({ constraint }: ts.TypeParameterDeclaration) => (constraint ? textOf(constraint) : 'unknown');
  const aliasesOf = (typeOf: (parameter: ts.TypeParameterDeclaration) => string) =>
    parameters.map((each) => `type ${each.name.text} = ${typeOf(each)}; `).join('');
  const isUnion = ({ constraint }: ts.TypeParameterDeclaration) =>
    constraint !== undefined && checker.getTypeFromTypeNode(constraint).isUnion();
  const samples = (Object.keys(SAMPLES) as (keyof typeof SAMPLES)[]).map((kind) => ({
    kind,
    parameters: '',
    aliases: aliasesOf((each) => SAMPLES[kind](constraintOf(each), isUnion(each))),
  }));
  const defaults = aliasesOf((each) => (each.default ? textOf(each.default) : constraintOf(each)));
  const generic = parameters.map((each) => `${each.name.text} extends ${constraintOf(each)}`).join(', ');
  return [
    { kind: 'generic', parameters: `<${generic}>`, aliases: '' },
    ...samples.filter((sample) => sample === samples.find(({ aliases }) => aliases === sample.aliases)),
    ...(parameters.some((each) => each.default)
      ? [{ kind: 'defaults', parameters: '', aliases: defaults } as const]
      : []),
  ];
}

/** Such as `<W, N>`. */
export function typeArgumentsOf(parameters: TypeParameters, { kind }: Instantiation): string {
  const given = parameters.filter((each) => kind !== 'defaults' || each.default === undefined);
  return given.length === 0 ? '' : `<${given.map(({ name }) => name.text).join(', ')}>`;
}
