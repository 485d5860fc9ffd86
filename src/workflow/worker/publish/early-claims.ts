// Keeps the rows that writes have claimed for this worker's relay, which then needs no claim of its own.
//
// A workflow's messages keep their order, because the store grants such a claim only if the relay holds all earlier rows
// of that workflow. If the relay fails to publish a row, it therefore forgets every early claim. It loses nothing, because
// an ordinary claim also returns the rows that its owner holds.
import type { ClaimOffer } from '../../../ports/workflow/early-calls.js';
import type { LeaseRequest, TakenOutgoing, WorkflowKey } from '../../../ports/workflow/workflow-store.js';

/** A crash repeats the published messages that are not deleted yet. */
const MAX_UNDELETED_ROWS = 16;

export interface ClaimedRows {
  readonly rows: readonly TakenOutgoing[];
  /** After this time, another worker may claim them. */
  readonly untilMs: number;
}

export interface EarlyClaim {
  readonly offer: ClaimOffer;
  /** Call it when the write has ended. @param claimed undefined if the write has failed or has claimed nothing */
  end(claimed: readonly TakenOutgoing[] | undefined): void;
}

interface ClaimingWrite {
  readonly key: WorkflowKey;
  readonly rowCount: number;
  /** An ordinary claim can return the rows of a write before the write's own answer arrives. */
  readonly takenIds: Set<string>;
}

export class EarlyClaims {
  readonly #maxRows: number;
  readonly #onWriteEnded: (hasClaimed: boolean) => void;
  readonly #writes: Set<ClaimingWrite> = new Set();
  /** In the order of their writes. */
  #waiting: ClaimedRows[] = [];
  /** The rows that the relay is publishing or deleting. */
  #inRound: readonly TakenOutgoing[] = [];
  /** Published in earlier rounds. */
  #undeleted: readonly TakenOutgoing[] = [];

  /** @param maxRows applies to the rows that wait, together with those of the writes in flight */
  constructor(maxRows: number, onWriteEnded: (hasClaimed: boolean) => void) {
    this.#maxRows = maxRows;
    this.#onWriteEnded = onWriteEnded;
  }

  get waitingRowCount(): number {
    return this.#waiting.reduce((sum, { rows }) => sum + rows.length, 0);
  }

  get undeletedIds(): readonly string[] {
    return this.#undeleted.map(({ messageId }) => messageId);
  }

  /** Returns undefined if the relay has no room for the rows, so that other workers can take them. */
  offer(key: WorkflowKey, rowCount: number, lease: LeaseRequest): EarlyClaim | undefined {
    const comingCount = this.#writes.values().reduce((sum, write) => sum + write.rowCount, 0);
    if (this.waitingRowCount + comingCount + rowCount > this.#maxRows) return undefined;
    const write = { key, rowCount, takenIds: new Set<string>() };
    this.#writes.add(write);
    return {
      offer: { ...lease, heldMessageIds: this.#heldIdsOf(key) },
      end: (claimed) => this.#endWrite(write, claimed, lease.nowMs + lease.leaseMs),
    };
  }

  /** Begins a round with the waiting rows. */
  takeWaiting(): ClaimedRows {
    const claims = this.#waiting.splice(0);
    this.#inRound = claims.flatMap(({ rows }) => rows);
    return { rows: this.#inRound, untilMs: Math.min(...claims.map(({ untilMs }) => untilMs)) };
  }

  /** Begins a round with the rows of an ordinary claim, which must not be published a second time. */
  onClaimed(rows: readonly TakenOutgoing[]): void {
    this.#inRound = rows;
    const ids = new Set(rows.map(({ messageId }) => messageId));
    for (const { takenIds } of this.#writes) for (const id of ids) takenIds.add(id);
    this.#waiting = this.#waiting.flatMap((claim) => without(claim, ids));
  }

  /**
   * Leaves the deletion of a published round to the next, if its workflows are writing more rows here. Any other workflow
   * may go on in another worker, whose rows would wait behind these.
   * @returns false if the rows must be deleted now
   */
  postponeDeletion(): boolean {
    const published = [...this.#undeleted, ...this.#inRound];
    const coming = [...this.#writes, ...this.#waitingRows];
    const hasMore = (row: TakenOutgoing): boolean => coming.some(({ key }) => isSameKey(key, row.key));
    if (published.length > MAX_UNDELETED_ROWS || !published.every(hasMore)) return false;
    this.#undeleted = published;
    this.#inRound = [];
    return true;
  }

  /**
   * Call it once the published rows are deleted, or that has failed.
   * @returns whether it has forgotten waiting rows, which now need an ordinary claim
   */
  endRound(isComplete: boolean): boolean {
    this.#inRound = [];
    this.#undeleted = [];
    if (isComplete) return false;
    this.#writes.clear();
    return this.#waiting.splice(0).length > 0;
  }

  get #waitingRows(): readonly TakenOutgoing[] {
    return this.#waiting.flatMap(({ rows }) => rows);
  }

  #heldIdsOf(key: WorkflowKey): readonly string[] {
    const held = [...this.#undeleted, ...this.#inRound, ...this.#waitingRows];
    return held.filter((row) => isSameKey(row.key, key)).map(({ messageId }) => messageId);
  }

  #endWrite(write: ClaimingWrite, rows: readonly TakenOutgoing[] | undefined, untilMs: number): void {
    const isRemembered = this.#writes.delete(write);
    const hasClaimed = isRemembered && rows !== undefined;
    if (hasClaimed) this.#waiting.push(...without({ rows, untilMs }, write.takenIds));
    this.#onWriteEnded(hasClaimed);
  }
}

function isSameKey(one: WorkflowKey, other: WorkflowKey): boolean {
  return one.id === other.id && one.name === other.name;
}

/** Returns no claim if no row is left. */
function without(claim: ClaimedRows, ids: ReadonlySet<string>): readonly ClaimedRows[] {
  const rows = claim.rows.filter(({ messageId }) => !ids.has(messageId));
  return rows.length === 0 ? [] : [{ ...claim, rows }];
}
