// Gives a retry or fork the results of its origin, in their original order. Until all are delivered, only a step that
// was compensated may run, when its turn comes. The method therefore issues its commands in the original order too.
import {
  createNoteEntry,
  noteOf,
  type JournalEntry,
  type PreviousRunCommand,
  type HandledSignal,
  type RunOrigin,
  type UpdateRequest,
} from '../../core/records/workflow-journal.js';
import { describeCommand, type Command } from './command.js';

export class ReusedResults {
  readonly origin: RunOrigin;
  /** By place. */
  readonly #commandByPosition: Map<number, Command> = new Map();
  /** The places of the commands that the latest result is expected to cause. The next one is last. */
  #expectedCommandPositions: number[];
  /** Undelivered results. The next one is last. */
  #undeliveredResults: RunOrigin['results'][number][];
  #matchesEarlierRun = true;

  constructor(origin: RunOrigin) {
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
    command.isStartDeferred = this.isActive;
    const { work } = command;
    const hasPlace = work.command === 'compensate' ? work.isScoped === true : work.command !== 'patched';
    if (hasPlace) command.place = this.#expectedCommandPositions.pop();
    if (command.place !== undefined) this.#commandByPosition.set(command.place, command);
  }

  /** Whether the earlier run was still waiting for the command. A stopped scope then waits too, or a race could flip. */
  wasRunning(command: Command): boolean {
    const isCommand = (earlier: PreviousRunCommand): boolean => this.#commandFor(earlier) === command;
    if (this.#undeliveredResults.some((next) => 'place' in next && isCommand(next))) return true;
    return this.isActive && this.origin.running?.some(isCommand) === true;
  }

  wasPublished(command: Command): boolean {
    return this.origin.published.some((reused) => this.#commandFor(reused) === command);
  }

  /** Returns the id of the earlier child that the next command repeats, if any. */
  earlierChild(name: string): string | undefined {
    return this.origin.children.find(
      (reused) => reused.place === this.#expectedCommandPositions.at(-1) && reused.name === name,
    )?.id;
  }

  /** Returns the next entry to record, or undefined while a step runs again. */
  nextEntry(
    atMs: number,
    block: (problem: string) => void,
    hasHandler: (message: UpdateRequest | HandledSignal) => boolean,
  ): JournalEntry | undefined {
    const next = this.#undeliveredResults.at(-1);
    if (next === undefined) return undefined;
    const isCertain =
      this.#matchesEarlierRun && this.origin.results.length - this.#undeliveredResults.length < this.origin.certain;
    // Only the path that followed the failure may have registered the handler of a later update or signal.
    if (!('place' in next)) return createNoteEntry(isCertain || hasHandler(next) ? next : { kind: 'new-path' }, atMs);
    const command = this.current;
    if (command?.state === 'open') return next.entry && { ...next.entry, at: command.at, atMs };
    if (!isCertain) return createNoteEntry({ kind: 'new-path' }, atMs);
    const was = describeCommand({ kind: next.command, name: next.name });
    block(
      `the earlier run has a result for ${was}, but the code did not request it; guard the change with flow.patched()`,
    );
    return undefined;
  }

  /** Call before the entry advances the method. */
  applied(entry: JournalEntry): void {
    const noted = noteOf(entry)?.kind;
    const isCurrent = (entry.kind === 'completed' || entry.kind === 'failed') && entry.at === this.current?.at;
    if (isCurrent || noted === 'update' || noted === 'signal')
      this.#expectedCommandPositions = this.#undeliveredResults.pop()?.issues.toReversed() ?? [];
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
