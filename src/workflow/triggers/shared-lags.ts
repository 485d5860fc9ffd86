// Shares the trigger lags of a workflow type between its workers, in one store record.
import type { SharedList } from '../storage/internal/shared-list.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';

/** A worker may not have stored the signals and cancellations that were published after `publishedMs`. */
export interface TriggerLag {
  readonly reason:
    | 'starting'
    | 'silent worker'
    | 'disconnected'
    | 'paused'
    | 'store outage'
    | 'catching up'
    | 'retrying a message'
    | 'forwarding';
  readonly publishedMs: number;
  readonly sinceMs: number;
  /** The worker may crash, or its messages may move to another worker. */
  readonly expiresAtMs: number;
  /** The affected workflows. @default all */
  readonly ids?: readonly string[] | undefined;
  /** Only in a voucher: its worker waits for vouchers up to this time. */
  readonly wantedMs?: number | undefined;
}

export type OwnedLag = TriggerLag & { readonly owner: string };

export function isVoucher({ reason }: TriggerLag): boolean {
  return reason === 'silent worker';
}

/** One worker's access to the list. Its methods throw store errors. */
export class SharedLags {
  readonly #list: SharedList<OwnedLag>;
  readonly #owner: string;

  constructor(records: WorkflowRecords, workflow: string, owner: string) {
    this.#list = records.sharedList('triggerLags', workflow);
    this.#owner = owner;
  }

  /** Includes expired entries. */
  async readOthers(): Promise<readonly OwnedLag[]> {
    return this.#withoutOwn(await this.#list.read());
  }

  /**
   * Replaces this worker's entries.
   * @param keep selects the entries of the other workers that stay
   * @returns false if another worker is writing
   */
  async write(
    lags: readonly TriggerLag[],
    keep: (others: readonly OwnedLag[]) => readonly OwnedLag[],
  ): Promise<boolean> {
    const owner = this.#owner;
    const own = lags.map((lag) => ({ ...lag, owner }));
    return (await this.#list.update(owner, (stored) => [...keep(this.#withoutOwn(stored)), ...own])) !== undefined;
  }

  #withoutOwn(stored: readonly OwnedLag[]): readonly OwnedLag[] {
    return stored.filter(({ owner }) => owner !== this.#owner);
  }
}
