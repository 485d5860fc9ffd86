// Gives a retry or fork the results of its origin, in their original order. Until all are delivered, only a step that
// was compensated may run, when its turn comes. The method therefore issues its commands in the original order too.
import type { JournalEntry, KeptCommand, RunOrigin } from '../../core/records/workflow-journal.js';
import { noteEntry, noteOf } from '../../core/records/workflow-journal.js';
import type { Command } from './command.js';
import { commandText } from './command.js';

export class KeptResults {
  readonly origin: RunOrigin;
  /** By place. Stops growing once the run leaves the path of its origin. */
  readonly #commands: Command[] = [];
  /** Undelivered results. The next one is last. */
  #pending: RunOrigin['results'][number][];
  #isOnPath = true;

  constructor(origin: RunOrigin) {
    this.origin = origin;
    this.#pending = origin.results.toReversed();
  }

  get isActive(): boolean {
    return this.#pending.length > 0;
  }

  /** The command whose result is delivered next. */
  get current(): Command | undefined {
    const next = this.#pending.at(-1);
    return next !== undefined && 'place' in next ? this.#commandFor(next) : undefined;
  }

  issued(command: Command): void {
    command.isHeldBack = this.isActive;
    if (this.#isOnPath && command.kind !== 'patched' && command.kind !== 'compensate') this.#commands.push(command);
  }

  wasPublished(command: Command): boolean {
    return this.origin.published.some((kept) => this.#commandFor(kept) === command);
  }

  /** Returns the id of the failed child that the next command repeats, if any. */
  failedChild(name: string): string | undefined {
    if (!this.#isOnPath) return undefined;
    return this.origin.children.find((kept) => kept.place === this.#commands.length && kept.name === name)?.id;
  }

  /** Returns the next entry to record, or undefined while a step runs again. */
  nextEntry(atMs: number, refuse: (problem: string) => void): JournalEntry | undefined {
    const next = this.#pending.at(-1);
    if (next === undefined) return undefined;
    if (!('place' in next)) return noteEntry(next, atMs);
    const command = this.current;
    if (command?.state === 'open') return next.entry && { ...next.entry, at: command.at, atMs };
    const delivered = this.origin.results.length - this.#pending.length;
    if (!this.#isOnPath || delivered >= this.origin.certain) return noteEntry({ kind: 'new-path' }, atMs);
    const was = commandText({ kind: next.command, name: next.name });
    refuse(
      `the earlier run has a result for ${was}, but the code did not request it; guard the change with flow.patched()`,
    );
    return undefined;
  }

  /** Call before the entry advances the method. */
  applied(entry: JournalEntry): void {
    if (!this.isActive) return;
    const note = noteOf(entry);
    if (note?.kind === 'update') this.#pending.pop();
    else if (note?.kind === 'new-path') this.#leavePath();
    else if (entry.kind === 'cancelled') {
      this.#isOnPath = false;
      this.#pending = [];
    } else if ((entry.kind === 'completed' || entry.kind === 'failed') && entry.at === this.current?.at) {
      this.#pending.pop();
      if (entry.kind === 'failed' && entry.keptMs === undefined) this.#leavePath();
    }
  }

  /** Commands that are already waiting still receive their results. Later ones cannot be identified. */
  #leavePath(): void {
    this.#isOnPath = false;
    this.#pending = this.#pending.filter(
      (kept) => 'place' in kept && kept.entry !== undefined && this.#commandFor(kept)?.state === 'open',
    );
  }

  #commandFor({ place, command: kind, name }: KeptCommand): Command | undefined {
    const command = this.#commands[place];
    return command?.kind === kind && command.name === name ? command : undefined;
  }
}
