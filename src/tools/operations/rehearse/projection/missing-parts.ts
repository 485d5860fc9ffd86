// Finds the recorded value that makes the new code go wrong. Trial replays of a completed run note each part that the
// code reads and the value lacks, and then show whether the fault disappears if that part exists.
import { isCommandEntry } from '../../../../core/formats/workflow-journal.js';
import type { WorkflowSnapshot } from '../../../../ports/workflow/workflow-store.js';
import { INPUT, labelOf, project, rewound, type Projection } from './run-projection.js';
import type { Replayer } from '../base/replayer.js';
import { AS_PRIMITIVE, watchValue } from '../base/stand-ins.js';

const MAX_SOURCES = 20;
const MAX_PARTS = 20;

export interface MissingPart {
  /** `INPUT`, or the description of the command whose result lacks the part. */
  readonly source: string;
  readonly path: string;
  /** The part is missing from a number, a string or a boolean. */
  readonly needsBoxes: boolean;
}

/** The sources of the values that a run has stored. */
export function sourcesOf({ journal }: WorkflowSnapshot): ReadonlySet<string> {
  const commands = journal.filter(isCommandEntry);
  const completed = journal.flatMap((entry) => (entry.kind === 'completed' ? (commands[entry.at] ?? []) : []));
  return new Set([INPUT, ...completed.map(labelOf)]);
}

export function describeMissingPart({ source, path }: MissingPart): string {
  const value = source === INPUT ? 'the stored input' : `the recorded value of ${source}`;
  if (path === '') return `${value} is empty`;
  if (!path.endsWith(AS_PRIMITIVE)) return `the code reads "${path}", which ${value} lacks`;
  const field = path.slice(0, -AS_PRIMITIVE.length - 1);
  return `the code uses ${field === '' ? '' : `"${field}" of `}${value} as a number or string, but it is an object`;
}

export class MissingPartSearch {
  readonly #replayer: Replayer;
  readonly #run: WorkflowSnapshot;
  readonly #isFixed: (trial: Projection) => Promise<boolean>;
  readonly #fixesByParts: Map<string, Promise<boolean>> = new Map();
  #parts: Promise<readonly MissingPart[]> | undefined;

  constructor(replayer: Replayer, completed: WorkflowSnapshot, isFixed: (trial: Projection) => Promise<boolean>) {
    this.#replayer = replayer;
    this.#run = completed;
    this.#isFixed = isFixed;
  }

  /**
   * @param stored the sources whose values a waiting run has stored. It will receive the others from the new code.
   * @returns the stored part that causes the fault, `future` if one of the others does, or undefined if none is found
   */
  async findCause(stored: ReadonlySet<string>): Promise<MissingPart | 'future' | undefined> {
    const parts = await (this.#parts ??= this.#findParts());
    const past = parts.filter(({ source }) => stored.has(source));
    const future = parts.filter(({ source }) => !stored.has(source));
    for (const filled of [future, ...future.map((part) => [part])]) if (await this.#fixes(filled)) return 'future';
    // The code ignores most empty results, and a wildcard in their place changes nothing.
    const read = past.filter(({ path }) => path !== '');
    const empty = past.filter(({ path }) => path === '');
    for (const part of [...read, ...empty]) {
      if ((await this.#fixes([part])) || (await this.#fixes([part, ...future]))) return part;
    }
    return (await this.#fixes(read)) ? read[0] : undefined;
  }

  async #findParts(): Promise<readonly MissingPart[]> {
    // Watching alone may change what the code does, for example if it calls `structuredClone`.
    const never = (): boolean => false;
    if (await this.#isFixed(await this.#trial(never, never))) return [];
    const parts = new Map<string, MissingPart>();
    for (const boxed of [undefined, ...[...sourcesOf(this.#run)].slice(0, MAX_SOURCES)]) {
      await this.#trial(
        (source) => source === boxed,
        (source, path) => {
          const key = JSON.stringify([source, path]);
          if (!parts.has(key) && (boxed ?? source) === source) {
            parts.set(key, { source, path, needsBoxes: boxed !== undefined });
          }
          return false;
        },
      );
    }
    const all = [...parts.values()];
    return all.sort((a, b) => Number(a.path === '') - Number(b.path === '')).slice(0, MAX_PARTS);
  }

  async #fixes(parts: readonly MissingPart[]): Promise<boolean> {
    if (parts.length === 0) return false;
    const key = JSON.stringify(parts);
    const fixes =
      this.#fixesByParts.get(key) ??
      this.#trial(
        (source) => parts.some((part) => part.source === source && part.needsBoxes),
        (source, path) => parts.some((part) => part.source === source && part.path === path),
      ).then(this.#isFixed);
    this.#fixesByParts.set(key, fixes);
    return fixes;
  }

  #trial(
    boxes: (source: string) => boolean,
    onMissing: (source: string, path: string) => boolean,
  ): Promise<Projection> {
    return project(this.#replayer, rewound(this.#run, 0), {
      donor: this.#run.journal,
      parsesAgain: false,
      intercept: (value, source) =>
        watchValue(value, { boxes: boxes(source), onMissing: (path) => onMissing(source, path) }),
    });
  }
}
