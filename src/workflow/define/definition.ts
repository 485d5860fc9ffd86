// Workflow definitions: `@Workflow` and `defineWorkflow`. `Workflows.start` validates them and reports all problems
// together.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { OptionChecker } from '../../core/base/options.js';
import type { Flow } from './flow.js';

export interface WorkflowOptions<
  I extends StandardSchemaV1 = StandardSchemaV1,
  R extends StandardSchemaV1 = StandardSchemaV1,
> {
  /** A positive integer. Running workflows keep their version; new workflows use the highest one. */
  readonly version: number;
  readonly input: I;
  /** Schema for the method's return value. @default unchecked */
  readonly result?: R | undefined;
  /** Payload schemas by signal name. Other signals are rejected. @default any name, unchecked */
  readonly signals?: Readonly<Record<string, StandardSchemaV1>> | undefined;
  /** Result schemas by query name; see `flow.query`. @default any name, unchecked */
  readonly queries?: Readonly<Record<string, StandardSchemaV1>> | undefined;
}

export const WORKFLOW_OPTION_NAMES = [
  'version',
  'input',
  'result',
  'signals',
  'queries',
] as const satisfies readonly (keyof WorkflowOptions)[];

/** A workflow method. `Result` is its return type, before the `result` schema is applied. */
export type WorkflowMethod<Input, Result> = (flow: Flow, input: Input) => Promise<Result>;

/** A workflow to register with `Workflows.start`. `start()` accepts `In`, and `result()` returns `Out`. */
export interface WorkflowDefinition<In = unknown, Out = unknown> {
  readonly kind: 'workflow';
  readonly name: string;
  readonly options: WorkflowOptions;
  readonly run: WorkflowMethod<never, unknown>;
  /** For type inference only; never set at runtime. */
  readonly types?: { readonly input: In; readonly result: Out } | undefined;
}

/**
 * Declares a workflow without decorators.
 *
 * @example
 * const checkout = defineWorkflow({
 *   name: 'checkout',
 *   version: 1,
 *   input: z.object({ orderId: z.string() }),
 *   run: (flow, { orderId }) => flow.step('charge', ({ idempotencyKey }) => charge(orderId, idempotencyKey)),
 * });
 */
export function defineWorkflow<I extends StandardSchemaV1, R extends StandardSchemaV1 = StandardSchemaV1>(
  options: WorkflowOptions<I, R> & {
    readonly name: string;
    readonly run: WorkflowMethod<StandardSchemaV1.InferOutput<I>, StandardSchemaV1.InferInput<R>>;
  },
): WorkflowDefinition<StandardSchemaV1.InferInput<I>, StandardSchemaV1.InferOutput<R>> {
  const check = new OptionChecker('defineWorkflow');
  check.object('options', options, '{ name, version, input, run }');
  check.throwIfAny();
  const { name, run, ...rest } = options;
  return { kind: 'workflow', name, options: rest, run };
}

/** The class property in which `@Workflow` stores its arguments. */
export const WORKFLOW_CLASS: unique symbol = Symbol.for('pulsework.workflow-class') as never;

export interface WorkflowClassRecord {
  readonly name: string;
  readonly options: WorkflowOptions;
}

/** A class with a `run` method. */
export type WorkflowClass<Input = never, Result = unknown> = abstract new (...args: never[]) => {
  run(flow: Flow, input: Input): Promise<Result>;
};

/**
 * Marks a class for `Workflows.start({ definitions: [...] })`. Its `run` method receives the parsed `input` and must
 * return a value that matches `result`. Requires `"experimentalDecorators": true` in tsconfig.json.
 *
 * @example
 * ```ts
 * @Workflow('reminder', { version: 1, input: z.string() })
 * class Reminder {
 *   async run(flow: Flow, email: string) {
 *     await flow.sleep('wait', days(3));
 *     await flow.step('send', () => sendReminder(email));
 *   }
 * }
 * ```
 */
export function Workflow<I extends StandardSchemaV1, R extends StandardSchemaV1 = StandardSchemaV1>(
  name: string,
  options: WorkflowOptions<I, R>,
): (workflowClass: WorkflowClass<StandardSchemaV1.InferOutput<I>, StandardSchemaV1.InferInput<R>>) => void {
  const record: WorkflowClassRecord = { name, options };
  return (workflowClass) =>
    void Object.defineProperty(workflowClass, WORKFLOW_CLASS, { value: record, configurable: true });
}

/** Identifies a workflow by definition, class or name. A name carries no input or result types. */
export type WorkflowReference = string | WorkflowDefinition | WorkflowClass;

/** The input type of a workflow. */
export type WorkflowInput<W> =
  W extends WorkflowDefinition<infer In>
    ? In
    : W extends abstract new (...args: never[]) => { run(flow: Flow, input: infer In): Promise<unknown> }
      ? In
      : unknown;

/** The result type of a workflow. */
export type WorkflowResult<W> =
  W extends WorkflowDefinition<unknown, infer Out>
    ? Out
    : W extends abstract new (...args: never[]) => { run(flow: Flow, input: never): Promise<infer Out> }
      ? Out
      : unknown;

/** The workflow name becomes part of a topic name, so only topic characters are allowed. */
const NAME = /^[A-Za-z0-9][A-Za-z0-9_.-]*$/;

export function isWorkflowName(name: unknown): name is string {
  return typeof name === 'string' && NAME.test(name);
}

/** @returns undefined if `reference` is not a workflow name, definition or class */
export function referencedName(reference: unknown): string | undefined {
  if (typeof reference === 'string') return reference;
  if (isDefinition(reference)) return reference.name;
  return typeof reference === 'function' ? recordOf(reference)?.name : undefined;
}

export function isDefinition(value: unknown): value is WorkflowDefinition {
  return typeof value === 'object' && value !== null && (value as { kind?: unknown }).kind === 'workflow';
}

/** Ignores inherited metadata, so a subclass does not take its parent's workflow name. */
export function recordOf(workflowClass: object): WorkflowClassRecord | undefined {
  if (!Object.hasOwn(workflowClass, WORKFLOW_CLASS)) return undefined;
  return (workflowClass as { readonly [WORKFLOW_CLASS]?: WorkflowClassRecord })[WORKFLOW_CLASS];
}
