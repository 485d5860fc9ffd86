// The values of `flow.random` and `flow.uuid`. Each is a SHA-256 hash of the run's identity, the turn, and the number of
// values that the turn has drawn.
import type { KeptTurn } from '../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { sha256 } from '../../system/sha256.js';
import { formatUuid } from './seeded-values.js';

export interface RandomValues {
  /** @param kept set if a retry or fork repeats a turn of the earlier run */
  beginTurn(turn: number, kept: KeptTurn | undefined): void;
  /** Returns a number in [0, 1). */
  random(): number;
  uuid(): string;
}

type RunIdentity = Pick<WorkflowRecord, 'name' | 'id' | 'run' | 'seed'>;

/** The seed of a turn is this text followed by the turn's number. */
export function turnSeedPrefix({ name, id, run, seed }: RunIdentity): string {
  return `${shortHash([seed, name, id, run])}/`;
}

/** Returns 132 bits of the hash of a JSON value. */
export function shortHash(value: unknown): string {
  return sha256(JSON.stringify([value]), 'base64url').slice(0, 22);
}

export class HashedValues implements RandomValues {
  readonly #run: RunIdentity;
  #seedPrefix: string | undefined;
  #turn = 0;
  #keptSeed: string | undefined;
  #numberCount = 0;
  #uuidCount = 0;

  constructor(run: RunIdentity) {
    this.#run = run;
  }

  beginTurn(turn: number, kept: KeptTurn | undefined): void {
    this.#turn = turn;
    this.#keptSeed = kept?.seed;
    this.#numberCount = this.#uuidCount = 0;
  }

  random(): number {
    return Number.parseInt(this.#hash(`random/${this.#numberCount++}`).slice(0, 13), 16) / 2 ** 52;
  }

  uuid(): string {
    return formatUuid(this.#hash(`uuid/${this.#uuidCount++}`));
  }

  #hash(draw: string): string {
    const seed = this.#keptSeed ?? `${(this.#seedPrefix ??= turnSeedPrefix(this.#run))}${this.#turn}`;
    return sha256(`${seed}/${draw}`);
  }
}
