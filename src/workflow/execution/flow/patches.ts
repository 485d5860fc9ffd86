// Answers `flow.patched`. A patch applies unless the code has already finished the turn without it. The journal names
// each patch and its turn, so one patch can be removed without affecting another.
import type { ErrorSubcode } from '../../../core/base/error-subcodes.js';
import { entriesOfKind, decodeEntry, type EntryOfKind } from '../../../core/formats/decoded-entry.js';
import {
  createPatchEntry,
  readRunOrigin,
  type CommandEntry,
  type JournalEntry,
} from '../../../core/formats/workflow-journal.js';
import type { DeclaredWorkflow } from '../../define/runnable-workflow.js';
import type { KeptTurns } from '../retries/kept-turns.js';

export interface Patches {
  isPatched(name: string): boolean;
  /** Answers `flow.shouldContinue`. Not where patches are commands. */
  shouldContinue?(hasLargeHistory: boolean): boolean;
  /** The answer to each name that the code has asked for. */
  readonly answers: ReadonlyMap<string, boolean>;
  /** Only where patches are commands. Call it before the next command gets its number. */
  skipRemoved?(): void;
  /** Returns the entries of the patches that are not recorded yet. The caller must record them. */
  takeNewEntries(atMs: number): readonly CommandEntry[];
}

export interface PatchHost {
  readonly workflow: DeclaredWorkflow;
  readonly turn: number;
  readonly isInWorkflowCode: boolean;
  block(sentence: string, subcode?: ErrorSubcode): void;
  blockOnMisuse(sentence: string): void;
}

/** Records the turn in which `flow.shouldContinue()` became true. A definition does not declare it. */
export const LARGE_HISTORY_PATCH: string = 'pulsework/should-continue';

const NO_ENTRIES: readonly CommandEntry[] = [];

/** The patches that a run has taken, or will take again as a retry or fork. */
export function recordedPatches(journal: readonly JournalEntry[]): readonly Pick<CommandEntry, 'name' | 'declared'>[] {
  const origin = readRunOrigin(journal);
  const kept = [...(origin?.patches ?? []), ...(origin?.turns ?? []).flatMap(({ patches = [] }) => patches)];
  const byName = new Map(
    kept.map((name) => [name, origin?.declaredPatches?.find((each) => each.name === name)?.declared]),
  );
  for (const entry of journal.map(decodeEntry)) {
    if (entry.kind === 'patch' || (entry.kind === 'command' && entry.command === 'patched')) {
      byName.set(entry.name, entry.declared);
    }
  }
  return [...byName].map(([name, declared]) => ({ name, declared }));
}

/** The recorded patches that a definition does not list. */
export function unlistedPatches(
  { options: { patches } }: DeclaredWorkflow,
  journal: readonly JournalEntry[],
): readonly Pick<CommandEntry, 'name' | 'declared'>[] {
  const listed = [LARGE_HISTORY_PATCH, ...(patches?.current ?? []), ...(patches?.retired ?? [])];
  return recordedPatches(journal).filter(({ name, declared }) => declared !== 'retired' && !listed.includes(name));
}

export class RecordedPatches implements Patches {
  /** How many patches have applied so far. */
  appliedCount = 0;
  readonly #host: PatchHost;
  readonly #keptTurns: KeptTurns | undefined;
  readonly #turnByRecordedName: Map<string, number> = new Map();
  readonly #lastFinishedTurn: number;
  readonly #answers: Map<string, boolean> = new Map();
  readonly #unrecorded: Pick<EntryOfKind<'patch'>, 'name' | 'turn' | 'declared'>[] = [];

  constructor(host: PatchHost, journal: readonly JournalEntry[], lastFinishedTurn: number, keptTurns?: KeptTurns) {
    this.#host = host;
    this.#keptTurns = keptTurns;
    this.#lastFinishedTurn = lastFinishedTurn;
    for (const { name, turn } of entriesOfKind(journal, 'patch')) this.#turnByRecordedName.set(name, turn);
    // Workers that still have the condition must take the same path.
    for (const name of new Set(host.workflow.options.patches?.retired)) {
      if (!this.#turnByRecordedName.has(name)) this.#unrecorded.push({ name, turn: 0, declared: 'retired' });
    }
  }

  get answers(): ReadonlyMap<string, boolean> {
    return this.#answers;
  }

  isPatched(name: string): boolean {
    const { turn, isInWorkflowCode } = this.#host;
    const known = this.#answers.get(name);
    const recordedTurn = this.#turnByRecordedName.get(name);
    if (known === true || (known === false && recordedTurn === undefined)) return known;
    if (!isInWorkflowCode) {
      this.#host.blockOnMisuse('flow.patched() was called inside a step or a query; call it in the workflow method');
      return true;
    }
    const { patches } = this.#host.workflow.options;
    const answer = recordedTurn === undefined ? this.#decide(name, turn) : recordedTurn <= turn;
    this.#requireListed(name, answer && !this.#isRecorded(name));
    this.#answers.set(name, answer);
    if (answer) this.appliedCount += 1;
    if (answer && recordedTurn === undefined) this.#unrecorded.push({ name, turn, declared: patches && 'current' });
    return answer;
  }

  /** Unlike a patch, the answer can change from false to true during a run. */
  shouldContinue(hasLargeHistory: boolean): boolean {
    const name = LARGE_HISTORY_PATCH;
    if (this.#answers.get(name) === true) return true;
    this.#answers.delete(name);
    return this.#host.isInWorkflowCode && (this.#isRecorded(name) || hasLargeHistory) && this.isPatched(name);
  }

  takeNewEntries(atMs: number): readonly CommandEntry[] {
    if (this.#unrecorded.length === 0) return NO_ENTRIES;
    return this.#unrecorded.splice(0).map(({ name, turn, declared }) => createPatchEntry(name, turn, atMs, declared));
  }

  #isRecorded(name: string): boolean {
    return this.#turnByRecordedName.has(name) || this.#keptTurns?.patches.has(name) === true;
  }

  /** Releases up to 1.9.0 let a program do without the `patches` option, so it may repeat the answers of its past. */
  #requireListed(name: string, isNew: boolean): void {
    const { patches } = this.#host.workflow.options;
    if (name === LARGE_HISTORY_PATCH || patches?.current?.includes(name) === true) return;
    if (patches === undefined && !isNew) return;
    const sentence = `flow.patched(${JSON.stringify(name)}) is not declared; add the name to "patches.current"`;
    this.#host.block(sentence, 'WORKFLOW_MISTAKE');
  }

  #decide(name: string, turn: number): boolean {
    if (this.#keptTurns?.patches.has(name) === true) return true;
    const kept = this.#keptTurns?.turn;
    return turn > this.#lastFinishedTurn && (kept === undefined || kept.isOpen === true);
  }
}
