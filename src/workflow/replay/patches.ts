// Answers `flow.patched`. A patch applies unless the code has already finished the turn without it. The journal names
// each patch and its turn, so one patch can be removed without affecting another.
import { entriesOfKind } from '../../core/records/decoded-entry.js';
import { createPatchEntry, type CommandEntry, type JournalEntry } from '../../core/records/workflow-journal.js';
import type { KeptTurns } from './kept-turns.js';
import { lastFinishedTurn } from './turns.js';

export interface Patches {
  isPatched(name: string): boolean;
  /** The recorded patches that the code has not asked for. */
  readonly ignored: readonly string[];
  /** Only where patches are commands. Call it before the next command gets its number. */
  skipRemoved?(): void;
  /** Returns the entries of the patches that are not recorded yet. The caller must record them. */
  takeNewEntries(atMs: number): readonly CommandEntry[];
}

export interface PatchHost {
  readonly turn: number;
  readonly isInWorkflowCode: boolean;
  block(sentence: string): void;
  blockOnMisuse(sentence: string): void;
}

/** A removed condition and a rollback look the same, so this cannot block the workflow. */
export const IGNORED_PATCH_WARNING: string =
  'workflow history has a patch that the code does not ask for: this is expected if the flow.patched() condition was removed, but after a rollback the workflow is switching to the unpatched code';

const NO_ENTRIES: readonly CommandEntry[] = [];
const NO_NAMES: readonly string[] = [];

export class RecordedPatches implements Patches {
  /** How many patches have applied so far. */
  appliedCount = 0;
  readonly #host: PatchHost;
  readonly #keptTurns: KeptTurns | undefined;
  readonly #turnByRecordedName: Map<string, number> = new Map();
  readonly #lastFinishedTurn: number;
  readonly #answers: Map<string, boolean> = new Map();
  readonly #unrecorded: { readonly name: string; readonly turn: number }[] = [];

  constructor(host: PatchHost, journal: readonly JournalEntry[], isBlocked: boolean, keptTurns?: KeptTurns) {
    this.#host = host;
    this.#keptTurns = keptTurns;
    this.#lastFinishedTurn = lastFinishedTurn(journal, isBlocked);
    for (const { name, turn } of entriesOfKind(journal, 'patch')) this.#turnByRecordedName.set(name, turn);
  }

  get ignored(): readonly string[] {
    if (this.#turnByRecordedName.size === 0 && this.#keptTurns === undefined) return NO_NAMES;
    const names = new Set([...this.#turnByRecordedName.keys(), ...(this.#keptTurns?.patches ?? [])]);
    return [...names].filter((name) => this.#answers.get(name) !== true);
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
    const answer = recordedTurn === undefined ? this.#decide(name, turn) : recordedTurn <= turn;
    this.#answers.set(name, answer);
    if (answer) this.appliedCount += 1;
    if (answer && recordedTurn === undefined) this.#unrecorded.push({ name, turn });
    return answer;
  }

  takeNewEntries(atMs: number): readonly CommandEntry[] {
    if (this.#unrecorded.length === 0) return NO_ENTRIES;
    return this.#unrecorded.splice(0).map(({ name, turn }) => createPatchEntry(name, turn, atMs));
  }

  #decide(name: string, turn: number): boolean {
    if (this.#keptTurns?.patches.has(name) === true) return true;
    const kept = this.#keptTurns?.turn;
    return turn > this.#lastFinishedTurn && (kept === undefined || kept.isOpen === true);
  }
}
