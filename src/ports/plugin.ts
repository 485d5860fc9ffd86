// The plugin interface. An error from an `around*` hook fails the run; errors from observer hooks are only logged.
// Plugins are ordered by `after`, then as listed. The first is the outermost.
import type { Delivery } from '../core/handler/delivery.js';
import type { EncodedMessage } from '../core/message/message.js';
import type { Outcome } from '../core/outcome/outcome.js';
import type { RuntimeControl } from './runtime-view.js';
import type { SettlementReport } from './telemetry.js';

export interface Plugin {
  /** Unique among a runtime's plugins. */
  readonly name: string;
  /** Names of plugins that must wrap this one. An unknown name or a cycle fails startup. */
  readonly after?: readonly string[] | undefined;
  /** Wraps each run of a handler. Call `next` at most once; not calling it replaces the handler. */
  aroundHandler?(delivery: Delivery, next: () => Outcome | Promise<Outcome>): Outcome | Promise<Outcome>;
  /**
   * Wraps each attempt of a workflow's local step or compensation. Call `next` at most once and return its result; not
   * calling it replaces the step. An error fails the attempt.
   */
  aroundStep?(step: StepCall, next: () => Promise<unknown>): unknown;
  /** Wraps each publish from an outcome or from `runtime.publisher`. */
  aroundPublish?(message: PublishRequest, next: (message: PublishRequest) => Promise<void>): Promise<void>;
  /** Called after everything is open and before the first delivery. Throwing fails startup. */
  onStart?(runtime: RuntimeControl): void | Promise<void>;
  onSettled?(report: SettlementReport): void;
  onDeadLettered?(report: SettlementReport): void;
  /** Called when graceful shutdown starts. All plugins are called before any is awaited. */
  onDrain?(): void | Promise<void>;
  /**
   * Called after everything is closed.
   * @param signal aborts when the runtime stops waiting (at most `callTimeoutMs` for all plugins together). The runtime
   *   always passes it; tests that call the hook directly may omit it.
   */
  onClose?(signal?: AbortSignal): void | Promise<void>;
}

/** One attempt of a workflow step. */
export interface StepCall {
  readonly workflow: { readonly name: string; readonly id: string };
  /** The name of the step. A compensation has the name of the step that it undoes. */
  readonly name: string;
  readonly isCompensation: boolean;
  readonly attempt: number;
  readonly idempotencyKey: string;
  readonly signal: AbortSignal;
  /** The workflow's search attributes. */
  readonly attributes: Readonly<Record<string, string>>;
  /** A copy of the input of the current run, before its schema is applied. */
  readonly workflowInput: unknown;
}

export interface PublishRequest {
  /** Full topic name. */
  readonly topic: string;
  readonly message: EncodedMessage;
}
