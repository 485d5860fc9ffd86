// Gives a retry or fork of journal format 2 or 3 the results of its origin, in their original order. Until all are
// delivered, only a step that was compensated may run, when its turn comes.
import {
  createNoteEntry,
  noteOf,
  type JournalEntry,
  type PreviousRunCommand,
  type RunOrigin,
} from '../../core/formats/workflow-journal.js';
import { describeCommand, type Command } from '../execution/command.js';
import { ChildCommand } from '../execution/commands/child.js';
import { StepCommand } from '../execution/commands/step.js';
import type { EarlierChild, EarlierRun, EarlierRunHost } from '../execution/retries/earlier-run.js';

export class ReusedResults implements EarlierRun {
  readonly origin: RunOrigin;
  readonly #host: EarlierRunHost;
  /** By place. */
  readonly #commandByPosition: Map<number, Command> = new Map();
  /** The places of the commands that the latest result is expected to cause. The next one is last. */
  #expectedCommandPositions: number[];
  /** Undelivered results. The next one is last. */
  #undeliveredResults: RunOrigin['results'][number][];
  #matchesEarlierRun = true;

  constructor(origin: RunOrigin, host: EarlierRunHost) {
    this.#host = host;
    this.origin = origin;
    this.#expectedCommandPositions = origin.issues.toReversed();
    this.#undeliveredResults = origin.results.toReversed();
  }

  get isActive(): boolean {
    return this.#undeliveredResults.length > 0;
  }

  /** The command whose result is delivered next. */
  get current(): Command | undefined {
    const next = this.#undeliveredResults.at(-1);
    return next !== undefined && 'place' in next ? this.#commandFor(next) : undefined;
  }

  issued(command: Command): void {
    if (command instanceof ChildCommand) command.isStartDeferred = this.isActive;
    const hasPlace = command instanceof StepCommand ? !command.isUnscopedCompensation : command.kind !== 'patched';
    if (hasPlace) command.place = this.#expectedCommandPositions.pop();
    if (command.place !== undefined) this.#commandByPosition.set(command.place, command);
  }

  wasRunning(command: Command): boolean {
    const isCommand = (earlier: PreviousRunCommand): boolean => this.#commandFor(earlier) === command;
    if (this.#undeliveredResults.some((next) => 'place' in next && isCommand(next))) return true;
    return this.isActive && this.origin.running?.some(isCommand) === true;
  }

  resultOfPublish(command: Command, atMs: number): JournalEntry | undefined {
    const wasPublished = this.origin.published.some((reused) => this.#commandFor(reused) === command);
    return wasPublished ? { kind: 'completed', at: command.at, atMs, keptMs: this.#host.nowMs } : undefined;
  }

  earlierChild(name: string): EarlierChild | undefined {
    const place = this.#expectedCommandPositions.at(-1);
    const child = this.origin.children.find((reused) => reused.place === place && reused.name === name);
    return child && { id: child.id, hasInput: () => undefined };
  }

  nextEntry(atMs: number): JournalEntry | undefined {
    const next = this.#undeliveredResults.at(-1);
    if (next === undefined) return undefined;
    const isCertain =
      this.#matchesEarlierRun && this.origin.results.length - this.#undeliveredResults.length < this.origin.certain;
    // Only the path that followed the failure may have registered the handler of a later update or signal.
    if (!('place' in next)) {
      return createNoteEntry(isCertain || this.#host.hasHandler(next) ? next : { kind: 'new-path' }, atMs);
    }
    const command = this.current;
    if (command?.state === 'open') return next.entry && { ...next.entry, at: command.at, atMs };
    if (!isCertain) return createNoteEntry({ kind: 'new-path' }, atMs);
    const was = describeCommand({ kind: next.command, name: next.name });
    this.#host.block(
      `the earlier run has a result for ${was}, but the code did not request it; guard the change with flow.patched()`,
    );
    return undefined;
  }

  applied(entry: JournalEntry): void {
    const noted = noteOf(entry)?.kind;
    const isCurrent = (entry.kind === 'completed' || entry.kind === 'failed') && entry.at === this.current?.at;
    if (isCurrent || noted === 'update' || noted === 'signal') {
      this.#expectedCommandPositions = this.#undeliveredResults.pop()?.issues.toReversed() ?? [];
    }
    if (isCurrent && entry.kind === 'failed' && entry.keptMs === undefined) this.#markDiverged();
    else if (entry.kind === 'cancelled') this.#markDiverged(() => true);
    else if (noted === 'new-path') this.#markDiverged(() => this.current?.state !== 'open');
  }

  /** Branches that did not change still receive their results. */
  #markDiverged(skipsNext: () => boolean = () => false): void {
    this.#matchesEarlierRun = false;
    this.#expectedCommandPositions = [];
    this.#undeliveredResults = this.#undeliveredResults.filter((reused) => 'place' in reused);
    while (this.isActive && skipsNext()) this.#undeliveredResults.pop();
  }

  #commandFor({ place, command: kind, name }: PreviousRunCommand): Command | undefined {
    const command = this.#commandByPosition.get(place);
    return command?.kind === kind && command.name === name ? command : undefined;
  }
}
