// Decides which `redact` option applies to a log line or a health report: that of its handler or of the workflows, or
// else all of them.
import { redactorFor } from '../core/outcome/failure-report.js';
import { combineRedact, redactText, type Redact } from '../core/outcome/redaction.js';
import type { StallHealth } from '../ports/runtime-view.js';

/** The fields that say what a log line or a stall is about. */
export interface Subject {
  readonly handler?: unknown;
  readonly workflow?: unknown;
  /** The kind of a stall. */
  readonly kind?: unknown;
}

export interface RedactRule {
  /** Undefined if nothing is redacted. */
  readonly redact: Redact | undefined;
  /** False if the subject belongs to no handler or workflow, so that all options apply. */
  readonly isOwn: boolean;
}

interface HandlerRedaction {
  readonly name: string;
  readonly redact?: Redact | undefined;
}

const WORKFLOW_STALL_KINDS: readonly unknown[] = ['workflow', 'missing-release'];

export class RedactRules {
  readonly #redactByHandler: Map<unknown, Redact | undefined> = new Map();
  /** One for each call of `Workflows.start`. */
  readonly #ofWorkflows: Set<Redact | undefined> = new Set();
  readonly #all: Set<Redact> = new Set();

  get isEmpty(): boolean {
    return this.#all.size === 0;
  }

  addHandlers(handlers: readonly HandlerRedaction[]): void {
    for (const { name, redact } of handlers) {
      this.#redactByHandler.set(name, redact);
      if (redact !== undefined) this.#all.add(redact);
    }
  }

  addWorkflows(redact: Redact | undefined): void {
    this.#ofWorkflows.add(redact);
    if (redact !== undefined) this.#all.add(redact);
  }

  ruleFor({ handler, workflow, kind }: Subject): RedactRule {
    if (this.#redactByHandler.has(handler)) return { redact: this.#redactByHandler.get(handler), isOwn: true };
    const isAboutWorkflow = workflow !== undefined || WORKFLOW_STALL_KINDS.includes(kind);
    if (isAboutWorkflow && this.#ofWorkflows.size > 0) {
      return { redact: combineRedactRules(this.#ofWorkflows), isOwn: true };
    }
    return { redact: combineRedactRules(this.#all), isOwn: false };
  }

  redact(text: string, subject?: Subject): string;
  redact(text: string | undefined, subject?: Subject): string | undefined;
  redact(text: string | undefined, subject: Subject = {}): string | undefined {
    return text === undefined ? undefined : redactText(text, this.ruleFor(subject).redact);
  }

  /** For a report about the whole worker. Applies only the options that the reason has not passed through yet. */
  sharedReasonOf({ handler, subkind, reason }: StallHealth): string {
    const { redact: applied, isOwn } = this.ruleFor({ handler, kind: subkind });
    const others = [...this.#all].filter((redact) => redact !== applied);
    return isOwn ? redactText(reason, combineRedactRules(others)) : reason;
  }

  /** The message of an error that belongs to no handler or workflow. */
  messageOf(error: Error): string {
    return redactorFor(error, combineRedactRules(this.#all))(error.message);
  }
}

/** Undefined if no option is set. */
export function combineRedactRules(options: Iterable<Redact | undefined>): Redact | undefined {
  const given = [...new Set(options)].filter((redact) => redact !== undefined);
  return given.length > 1 ? combineRedact(given) : given[0];
}
