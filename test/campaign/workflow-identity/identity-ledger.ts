// What the callers were told and what the workflows saw. A run is known by the token in the input of its start.
import type { ExtendedHandle, ResultOptions } from 'pulsework/workflow';
import type { Action } from './identity-program.js';

export const FORK_ID_PREFIX = 'fork';

export interface Message {
  /** Unique in the program. */
  readonly label: string;
  readonly name: string;
  readonly eventId: string;
  readonly action: Action;
}

export interface RunState {
  readonly token: string;
  /** The labels of the signals that the run has read, across continuations. */
  readonly seen: readonly string[];
}

export interface RunHandle extends ExtendedHandle {
  result(options?: ResultOptions): Promise<RunState>;
}

interface Call {
  readonly id: string;
  /** The position among all calls and endings. */
  readonly order: number;
  /** The run that had the id, `none` if it was free, or undefined if events were still on their way. */
  readonly holder: string | undefined;
}

/** An accepted start, signal or both. */
export interface Send extends Call {
  readonly token?: string | undefined;
  readonly message?: Message | undefined;
  readonly handles: RunHandle[];
  /** What the `result()` calls of the handles returned. */
  readonly results: RunState[];
}

export interface Stop extends Call {
  readonly status: 'cancelled' | 'terminated';
  /** The start whose handle made the call. */
  readonly through: Send | undefined;
  /** The signal of that start was still unread, and so belonged to whichever run held it. */
  readonly isSignalUnread: boolean;
}

export interface Ending {
  readonly id: string;
  readonly order: number;
  readonly token: string;
  readonly status: string;
}

export class IdentityLedger {
  readonly sends: Send[] = [];
  readonly stops: Stop[] = [];
  readonly endings: Ending[] = [];
  readonly beginnings: { readonly id: string; readonly token: string; readonly order: number }[] = [];
  /** The tokens of the runs that have read each signal. */
  readonly readers = new Map<string, Set<string>>();
  readonly logs: { readonly text: string; readonly order: number }[] = [];
  /** Each begins with the kind of fault and a colon. */
  readonly violations = new Set<string>();
  readonly failedOnce = new Set<string>();
  /** Sends the answer of a remote step or a child. */
  readonly questions: ((variant: number) => Promise<unknown>)[] = [];
  #order = 0;

  nextOrder(): number {
    return ++this.#order;
  }

  /** Workflow code calls this again in each replay. */
  noteRead(id: string, { token, seen }: RunState, label: string): void {
    if (seen.includes(label)) this.violations.add(`signal counted twice: ${token} read ${label} again`);
    // A fork has the token of its original, and copies of signals that the original may never read.
    if (id.startsWith(FORK_ID_PREFIX)) return;
    this.readers.set(label, (this.readers.get(label) ?? new Set<string>()).add(token));
  }

  noteAnswer(question: string, answer: unknown): void {
    if (answer !== question) this.violations.add(`answer of another run: ${question} received ${String(answer)}`);
  }
}
