// Selects the patches, random values and reused results that fit a journal's format.
import { readRunOrigin, type JournalEntry } from '../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import type { EarlierRun, EarlierRunHost } from './retries/earlier-run.js';
import { KeptTurns } from './retries/kept-turns.js';
import { RecordedPatches, type PatchHost, type Patches } from './flow/patches.js';
import { CommandPatches, type CommandPatchHost } from '../old-formats/command-patches.js';
import { CountedValues } from '../old-formats/counted-values.js';
import { ReusedResults } from '../old-formats/reused-results.js';
import { lastPassedTurn } from './turns.js';
import { HashedValues, type RandomValues } from '../values/run-values.js';

export interface RunRules {
  readonly patches: Patches;
  readonly randomValues: RandomValues;
  readonly earlierRun: EarlierRun | undefined;
  /** The same as `earlierRun`, in the current format. */
  readonly keptTurns?: KeptTurns | undefined;
}

type Host = EarlierRunHost & PatchHost & { readonly record: WorkflowRecord };

export function currentRules(host: Host, journal: readonly JournalEntry[]): RunRules {
  const { record, commands } = host;
  const origin = readRunOrigin(journal);
  const keptTurns = origin && new KeptTurns(origin, host);
  const patches = new RecordedPatches(host, journal, lastPassedTurn({ record, journal }), keptTurns);
  const hashed = new HashedValues(record);
  const randomValues =
    origin === undefined || origin.seeds.length === 0
      ? hashed
      : new CountedValues(record.seed, origin.seeds, () => commands.length + patches.appliedCount, hashed);
  return { patches, randomValues, earlierRun: keptTurns, keptTurns };
}

export function releasedRules(host: Host, journal: readonly JournalEntry[], patchHost: CommandPatchHost): RunRules {
  const { record, commands } = host;
  const origin = readRunOrigin(journal);
  const earlierRun = origin && new ReusedResults(origin, host);
  return {
    patches: new CommandPatches(patchHost, earlierRun),
    randomValues: new CountedValues(record.seed, origin?.seeds ?? [], () => commands.length),
    earlierRun,
  };
}
