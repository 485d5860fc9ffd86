// Derives *probes* from a released declaration: one-line functions that use the export as a program of that release can.
// In a probe, `Name` is the installed package's export, and `Released_Name` is the released declaration.
import ts from 'typescript-6';
import {
  instantiationsOf,
  textOf,
  typeArgumentsOf,
  type Instantiation,
  type TypeParameters,
} from './type-arguments.js';

export const RELEASED_PREFIX = 'Released_';
export const PROBE_GLOBALS = `
declare function given<T>(): T;
declare function accept<T>(value: T): void;
`;

export interface Probe {
  /** The export or member, its type arguments and its use, such as `WorkflowClient.start<strings>: call`. */
  readonly title: string;
  /** A function without its name. */
  readonly code: string;
}

type TypeDeclaration = ts.InterfaceDeclaration | ts.TypeAliasDeclaration | ts.ClassDeclaration;
/** Maps what a probe does to its statements. */
type Uses = Readonly<Record<string, string | false>>;

/** Their comments tell users not to implement these types, because later releases add members. */
const MAY_GAIN_MEMBERS = /^Extended/;
/** The values of this object are sentences, which a release may reword. */
const DESCRIPTIONS = 'ERROR_CODES';
const MAX_PROPERTY_DEPTH = 3;

export class ProbeWriter {
  readonly #checker: ts.TypeChecker;
  readonly #exported: ReadonlySet<ts.Symbol>;

  constructor(checker: ts.TypeChecker, exported: ReadonlySet<ts.Symbol>) {
    this.#checker = checker;
    this.#exported = exported;
  }

  probesOf(name: string, node: ts.Declaration): Probe[] {
    if (ts.isFunctionDeclaration(node)) return [...this.#value(name), ...this.#calls(name, node, [], () => name)];
    if (ts.isVariableDeclaration(node)) return this.#value(name);
    if (ts.isClassDeclaration(node)) return [...this.#class(name, node), ...this.#members(name, node)];
    if (ts.isInterfaceDeclaration(node) || ts.isTypeAliasDeclaration(node)) {
      return [...this.#type(name, node), ...this.#members(name, node)];
    }
    return [];
  }

  #probes(subject: string, parameters: TypeParameters, usesOf: (instantiation: Instantiation) => Uses): Probe[] {
    return instantiationsOf(parameters, this.#checker).flatMap((each) => {
      const instance = parameters.length === 0 ? subject : `${subject}<${each.kind}>`;
      return Object.entries(usesOf(each)).flatMap(([use, body]) =>
        body === false ? [] : { title: `${instance}: ${use}`, code: `${each.parameters}() { ${each.aliases}${body} }` },
      );
    });
  }

  #value(name: string): Probe[] {
    const released = `typeof ${RELEASED_PREFIX}${name}`;
    return this.#probes(name, [], () => ({
      read: `accept<${name === DESCRIPTIONS ? `Record<keyof ${released}, string>` : released}>(${name});`,
      export: `return ${name};`,
    }));
  }

  #type(name: string, node: TypeDeclaration): Probe[] {
    const parameters = node.typeParameters ?? [];
    return this.#probes(name, parameters, (each) => {
      const type = name + typeArgumentsOf(parameters, each);
      return {
        create: !MAY_GAIN_MEMBERS.test(name) && assign(RELEASED_PREFIX + type, type),
        read: assign(type, RELEASED_PREFIX + type),
        extend: each.kind === 'generic' && `interface Own extends ${type} {}`,
      };
    });
  }

  #class(name: string, node: ts.ClassDeclaration): Probe[] {
    const parameters = node.typeParameters ?? [];
    return [
      ...this.#probes(name, parameters, (each) => ({
        extend: `abstract class Own extends ${name}${typeArgumentsOf(parameters, each)} {}`,
      })),
      ...node.members
        .filter((member) => ts.isConstructorDeclaration(member))
        .flatMap((member) => this.#calls(`new ${name}`, member, parameters, () => `new ${name}`)),
    ];
  }

  #members(name: string, node: TypeDeclaration): Probe[] {
    const parameters = node.typeParameters ?? [];
    const typeOf = (each: Instantiation) => name + typeArgumentsOf(parameters, each);
    const properties = this.#propertyPaths(this.#checker.getTypeAtLocation(node), 1).flatMap((path) =>
      this.#probes([name, ...path].join('.'), parameters, (each) => {
        const type = path.reduce((owner, key) => `NonNullable<${owner}>['${key}']`, typeOf(each));
        const released = type.replace(`<${name}`, `<${RELEASED_PREFIX}${name}`);
        return { provide: assign(released, type), read: assign(type, released) };
      }),
    );
    const methods = this.#methodsOf(node).flatMap((method) => {
      const key = method.name === undefined ? undefined : textOf(method.name);
      const subject = key === undefined ? name : `${name}.${key}`;
      if (ts.getCombinedModifierFlags(method) & ts.ModifierFlags.Static) {
        return this.#calls(subject, method, [], () => subject);
      }
      const methodType = (each: Instantiation) => (key ? `NonNullable<${typeOf(each)}['${key}']>` : typeOf(each));
      return [
        ...this.#calls(subject, method, parameters, (each) => `given<${methodType(each)}>()`),
        ...this.#fakes(subject, method, parameters, methodType),
      ];
    });
    return [...properties, ...methods];
  }

  /** Assignability misses a removed optional property, so each is named. Exported types have probes of their own. */
  #propertyPaths(type: ts.Type, depth: number): string[][] {
    if (!(type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection))) return [];
    return type.getProperties().flatMap((property) => {
      const [declaration] = property.declarations ?? [];
      if (declaration === undefined || !/^[a-z]\w*$/i.test(property.name) || !isOwnApi(declaration)) return [];
      const inner = this.#checker.getNonNullableType(this.#checker.getTypeOfSymbol(property));
      const isLeaf = depth === MAX_PROPERTY_DEPTH || this.#exported.has(inner.aliasSymbol ?? inner.symbol);
      const nested = isLeaf ? [] : this.#propertyPaths(inner, depth + 1);
      return [[property.name], ...nested.map((path) => [property.name, ...path])];
    });
  }

  /** The methods and call signatures, including those of base types that are not exported. */
  #methodsOf(node: TypeDeclaration): ts.SignatureDeclaration[] {
    if (ts.isTypeAliasDeclaration(node)) return ts.isFunctionTypeNode(node.type) ? [node.type] : [];
    const type = this.#checker.getTypeAtLocation(node);
    const inherited = type
      .getProperties()
      .flatMap(({ declarations = [] }) => declarations)
      .filter(({ parent }) => !this.#exported.has(this.#checker.getTypeAtLocation(parent).symbol));
    return [...node.members, ...inherited]
      .filter(
        (each) => ts.isMethodSignature(each) || ts.isMethodDeclaration(each) || ts.isCallSignatureDeclaration(each),
      )
      .filter((each) => isOwnApi(each) && (each.name === undefined || ts.isIdentifier(each.name)));
  }

  /** The compiler compares the parameters of methods in both directions, so only a call notices a narrower one. */
  #calls(
    subject: string,
    node: ts.SignatureDeclaration,
    ownerParameters: TypeParameters,
    calleeOf: (instantiation: Instantiation) => string,
  ): Probe[] {
    const own = node.typeParameters ?? [];
    const explicit = ts.isConstructorDeclaration(node) ? ownerParameters : own;
    const argumentOf = (each: ts.ParameterDeclaration) =>
      `${each.dotDotDotToken ? '...' : ''}given<${each.type ? textOf(each.type) : 'never'}>()`;
    const all = valueParametersOf(node);
    const required = all.filter((each) => each.questionToken === undefined);
    const result = node.type === undefined || ts.isTypePredicateNode(node.type) ? 'unknown' : textOf(node.type);
    return this.#probes(subject, [...ownerParameters, ...own], (each) => {
      const callee = calleeOf(each) + (each.kind === 'generic' ? '' : typeArgumentsOf(explicit, each));
      const call = `${callee}(${all.map(argumentOf).join(', ')})`;
      return {
        call: `const result = ${call}; accept<${result}>(result);`,
        'call without the optional arguments':
          required.length < all.length && `${callee}(${required.map(argumentOf).join(', ')});`,
        'replace the result': result !== 'unknown' && `let result = ${call}; result = given<${result}>();`,
        'export the result': (each.kind === 'generic' || each.kind === 'defaults') && `return ${call};`,
      };
    });
  }

  /** A fake of a generic method is often not generic, and declares only the parameter that it reads. */
  #fakes(
    subject: string,
    node: ts.SignatureDeclaration,
    ownerParameters: TypeParameters,
    methodTypeOf: (instantiation: Instantiation) => string,
  ): Probe[] {
    if (node.typeParameters === undefined) return [];
    return valueParametersOf(node).flatMap((parameter, index) => {
      if (parameter.type === undefined || parameter.dotDotDotToken) return [];
      const skipped = Array.from({ length: index }, (_, n) => `skipped${n}: any, `).join('');
      const fake = `(${skipped}${textOf(parameter)}) => never`;
      return this.#probes(subject, [...ownerParameters, ...node.typeParameters!], (each) => ({
        fake: assign(fake, methodTypeOf(each)),
      }));
    });
  }
}

function assign(source: string, target: string): string {
  return `accept<${target}>(given<${source}>());`;
}

function valueParametersOf(node: ts.SignatureDeclaration): ts.ParameterDeclaration[] {
  return node.parameters.filter(({ name }) => textOf(name) !== 'this');
}

/** False for private members, and for those that come from the standard library or a dependency. */
function isOwnApi(node: ts.Declaration): boolean {
  const isHidden = ts.getCombinedModifierFlags(node) & ts.ModifierFlags.NonPublicAccessibilityModifier;
  return !isHidden && /\/node_modules\/pulsework\/(src|decorators)\//.test(node.getSourceFile().fileName);
}
