// The validated arguments of each kind of command.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import type { MessageOptions } from '../../core/message/message.js';
import type { RedeliveryPolicy } from '../../core/outcome/redelivery-policy.js';
import type { CompensationWord, JournalError, RollbackQuestion } from '../../core/formats/workflow-journal.js';
import type { Topic } from '../../core/message/topic.js';
import type { EffectStore } from '../../ports/effect-store.js';
import type { StepLimit } from '../define/step-limit.js';
import type { Compensation, RunningStep, StepCancelMode } from '../define/step-options.js';

export interface RemoteStepSpec {
  readonly topic: Topic<never>;
  /** Builds the payload. For a compensation this calls user code. */
  readonly input: () => unknown;
  readonly message: MessageOptions | undefined;
  readonly result: StandardSchemaV1 | undefined;
}

export interface ResolvedStepPolicy {
  readonly policy: RedeliveryPolicy;
  /** The code has set `maxDeliveries`, so no default replaces it. */
  readonly hasOwnLimit?: boolean | undefined;
  readonly heartbeatTimeoutMs?: number | undefined;
  /** Set on a transactional step, and on its local compensation. */
  readonly effects?: EffectStore<object> | undefined;
  readonly timeoutMs: number | undefined;
  /** Only a local step or compensation has one. */
  readonly limit?: StepLimit | undefined;
  /** Set on a compensation: how long its step may take, which is Infinity if only heartbeats limit the step. */
  readonly minDefaultTimeoutMs?: number | undefined;
}

/** What a step of `flow.map` is for. The steps of one call share their `map`. */
export type MapRole = { readonly name: string; readonly itemCount: number } & (
  | { readonly kind: 'start' }
  | {
      readonly kind: 'item';
      readonly map: MapSlots;
      readonly index: number;
      readonly item: unknown;
      readonly items: readonly unknown[];
      /** Taken before the step can change its item. Undefined for a string or a number. */
      readonly objectHash: string | undefined;
      /** What the `key` option has returned, in its stored form. */
      readonly key?: unknown;
    }
);

export interface MapSlots {
  readonly name: string;
  /** Counts the run's maps of this name. */
  readonly ordinal: number;
  readonly concurrency: number;
  /** Whether an item has a slot that another one could use. */
  mayFreeSlot(index: number): boolean;
}

/** Has either `run` for a local step or `remote` for a step that a handler runs. */
/** The option `compensate` of a step or child. */
export interface UndoSpec {
  readonly compensate: ResolvedCompensation | undefined;
  readonly word?: CompensationWord | undefined;
}

export interface StepSpec extends ResolvedStepPolicy, UndoSpec {
  readonly run?: ((context: RunningStep) => unknown) | undefined;
  readonly remote?: RemoteStepSpec | undefined;
  readonly mapRole?: MapRole | undefined;
  readonly onExhausted?: 'fail' | 'hold' | undefined;
  readonly onCancel?: StepCancelMode | undefined;
  /** Set by `onCancel: 'rerun'` and `'finish'`. */
  readonly rerunsOnCancel?: boolean | undefined;
  /** Set by `onCancel: 'finish'`. */
  readonly isCleanup?: boolean | undefined;
}

interface CompensationPolicy extends ResolvedStepPolicy {
  /** The compensation stands in for a word. It only makes its command go on until it has a result. */
  readonly neverRuns?: boolean | undefined;
}

export type ResolvedCompensation = CompensationPolicy &
  (Pick<Compensation<never>, 'run'> | { readonly remote: (done: never) => RemoteStepSpec });

export interface ChildWorkflowSpec extends Partial<UndoSpec> {
  /** The `input` schema of the definition or contract that the code has named. */
  readonly inputSchema?: StandardSchemaV1 | undefined;
  readonly name: string;
  readonly id: string;
  readonly input: unknown;
  readonly attributes: Readonly<Record<string, string>>;
  /** The version of the definition that the parent passed, unless it passed a name. */
  readonly version?: number | undefined;
  /** Set if the run that this one retries started the child too, so that the child is retried instead of started. */
  readonly earlier?: { readonly hasSameInput: boolean | undefined } | undefined;
  readonly resultSchema?: StandardSchemaV1 | undefined;
  /** Restricts a wait for a result to the run of this start. */
  readonly startId?: string | undefined;
  /** Unset for a child that is started and then awaited. `result` starts nothing. */
  readonly awaits?: 'start' | 'result' | undefined;
}

export interface PublishSpec {
  readonly topic: Topic<never>;
  readonly payload: unknown;
  readonly options: MessageOptions | undefined;
}

/** A signal or cancellation for another workflow. */
export interface SendEventSpec {
  readonly workflow: string;
  readonly id: string;
  readonly event: { readonly startId?: string | undefined } & (
    | { readonly kind: 'cancel' }
    | { readonly kind: 'signal'; readonly name: string; readonly payload: unknown }
  );
}

export interface StepWork {
  readonly command: 'step' | 'compensate';
  readonly step: StepSpec;
  readonly undoes?: number | undefined;
  readonly isScoped?: true;
  readonly question?: QuestionSpec;
}

export interface QuestionSpec extends RollbackQuestion {
  /** Why the rollback waits. */
  readonly error: JournalError;
  /** Code that was deployed after the question has made an answer needless. */
  readonly isAnsweredByCode: boolean;
}

export interface SleepWork {
  readonly command: 'sleep';
  readonly until: number | Date;
  /** Set on the timers of a scope. It receives what is left of the scope's grace period, if it has one. */
  readonly expire?: (graceLeftMs: number | undefined) => void;
  /** Set on the deadline of a scope that has a grace period. */
  readonly graceMs?: number | undefined;
  /** Set on the timer that ends a grace period. */
  readonly endsGracePeriod?: true;
}

export interface CallbackSpec {
  readonly token: string;
  /** The name of the update that answers the callback. */
  readonly answerName: string;
  readonly key: string | undefined;
}

/** A time that is not set is Infinity. */
export interface BatchSpec {
  readonly quietMs: number;
  readonly maxWaitMs: number;
  readonly maxItems: number;
}

export interface SignalWork {
  readonly command: 'signal';
  readonly schema: StandardSchemaV1 | undefined;
  /** Set by `flow.condition`, which waits for this instead of a signal. */
  readonly condition?: () => boolean;
  /** Set by `flow.handlersFinished`. Its condition counts only once no event in the inbox can be applied. */
  readonly drainsInbox?: true;
  /** Set by the calls that wait for something else than one signal. */
  readonly awaits?: 'token' | 'callback' | 'batch';
  readonly batch?: BatchSpec;
  readonly callback?: CallbackSpec;
  readonly timeoutMs: number | undefined;
}

export type WorkflowCommandSpec =
  | StepWork
  | SleepWork
  | SignalWork
  | { readonly command: 'child'; readonly child: ChildWorkflowSpec }
  | { readonly command: 'publish'; readonly publish: PublishSpec | SendEventSpec }
  | { readonly command: 'patched' };
