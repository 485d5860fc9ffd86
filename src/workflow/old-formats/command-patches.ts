// Answers `flow.patched` in journal formats 1 to 3, where a patch is a command.
import type { CommandEntry } from '../../core/formats/workflow-journal.js';
import type { Command } from '../execution/command.js';
import type { Patches } from '../execution/flow/patches.js';
import type { ReusedResults } from './reused-results.js';

export interface CommandPatchHost {
  readonly commands: Command[];
  readonly recordedCommands: readonly CommandEntry[];
  /** Format 1 records every call that returned true. */
  readonly recordsPatchOnce: boolean;
  hasReplayedJournal(): boolean;
  createCommand(name: string): Command;
  issue(name: string): Command;
}

export class CommandPatches implements Patches {
  readonly #host: CommandPatchHost;
  readonly #reusedResults: ReusedResults | undefined;
  /** The first answer for each name. */
  readonly #answers: Map<string, boolean> = new Map();

  constructor(host: CommandPatchHost, reusedResults: ReusedResults | undefined) {
    this.#reusedResults = reusedResults;
    this.#host = host;
  }

  get answers(): ReadonlyMap<string, boolean> {
    return this.#answers;
  }

  /** True if the patch is recorded here, or replay has reached the end of the journal. */
  isPatched(name: string): boolean {
    const { commands, recordedCommands, recordsPatchOnce } = this.#host;
    const reusedResults = this.#reusedResults;
    const known = this.#answers.get(name);
    if (known !== undefined && recordsPatchOnce) return known;
    const at = this.#findRecorded(name);
    const isRecorded = at !== undefined;
    const isNew = known !== false && recordedCommands[commands.length] === undefined && this.#host.hasReplayedJournal();
    const answer = reusedResults?.isActive === true ? reusedResults.origin.patches.includes(name) : isRecorded || isNew;
    this.#answers.set(name, known ?? answer);
    if (!answer) return false;
    if (isRecorded) this.skipRemoved(at);
    const command = this.#host.issue(name);
    if (command.state === 'open') command.resolve(undefined);
    return true;
  }

  /** Looks past the patches that the code no longer asks for. */
  #findRecorded(name: string): number | undefined {
    const { commands, recordedCommands, recordsPatchOnce } = this.#host;
    for (let at = commands.length; recordedCommands[at]?.command === 'patched'; at++) {
      if (recordedCommands[at]?.name === name) return at;
      if (!recordsPatchOnce) break;
    }
    return undefined;
  }

  takeNewEntries(): readonly CommandEntry[] {
    return [];
  }

  /** Gives the recorded patches that the code no longer asks for their command numbers. */
  skipRemoved(before: number = Infinity): void {
    const { commands, recordedCommands } = this.#host;
    while (commands.length < before) {
      const recorded = recordedCommands[commands.length];
      if (recorded?.command !== 'patched') return;
      const skipped = this.#host.createCommand(recorded.name);
      skipped.resolve(undefined);
      commands.push(skipped);
    }
  }
}
