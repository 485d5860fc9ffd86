// Tells whether a live worker knows a patch that no definition declares. A worker that has seen its code ask for the
// patch says so once in each period, with a buffered signal, which every store keeps and then purges.
import { seconds, minutes } from '../../core/base/options.js';
import { PollingLoop } from '../../core/base/timers.js';
import type { Clock } from '../../ports/clock.js';
import type { WorkflowVersion } from '../../ports/workflow-store.js';
import type { CallStore } from '../events/stored-records.js';
import type { Execution } from '../replay/execution.js';

const MIN_PERIOD_MS = seconds(20);
/** Workers that scan less often cannot pass a run on in a useful time. */
const MAX_PERIOD_MS = minutes(2);
/** Per worker, in case the names are generated. */
const MAX_KNOWN_PATCHES = 1_000;

export interface PresenceDependencies {
  readonly clock: Clock;
  readonly scanIntervalMs: number;
  readonly storeOnce: CallStore;
}

export class PatchPresence {
  readonly #deps: PresenceDependencies;
  readonly #periodMs: number;
  readonly #known: Set<string> = new Set();
  readonly #loop: PollingLoop;
  #isAnnouncing: boolean;

  constructor(deps: PresenceDependencies) {
    this.#deps = deps;
    this.#periodMs = Math.max(MIN_PERIOD_MS, deps.scanIntervalMs);
    this.#isAnnouncing = this.#periodMs <= MAX_PERIOD_MS;
    this.#loop = new PollingLoop(
      deps.clock,
      () => this.#periodMs - (deps.clock.now() % this.#periodMs),
      async () => {
        for (const id of this.#known) await this.#announce(id);
      },
    );
  }

  /** Notes the patches that the code has asked for. */
  learnFrom({ workflow, record, patches }: Execution): void {
    if (workflow.options.patches !== undefined || !this.#isAnnouncing) return;
    for (const name of patches.answers.keys()) {
      const id = patchId(record, name);
      if (this.#known.has(id) || this.#known.size >= MAX_KNOWN_PATCHES) continue;
      this.#known.add(id);
      void this.#announce(id);
      this.#loop.start();
    }
  }

  isKnownHere(workflow: WorkflowVersion, name: string): boolean {
    return this.#known.has(patchId(workflow, name));
  }

  /** @throws store errors */
  async isKnownToLiveWorker(workflow: WorkflowVersion, name: string): Promise<boolean> {
    // A signal that is dated 0 and expires at once finds an existing one, and counts for nothing itself.
    const [id, times] = [patchId(workflow, name), { nowMs: 0, keepMs: 0 }];
    return (await this.#append(id, 0, times)) || this.#append(id, 1, times);
  }

  close(): void {
    this.#isAnnouncing = false;
    this.#loop.stop();
  }

  /** The scan reports an outage of the store. */
  async #announce(id: string): Promise<void> {
    await this.#append(id, 0, { nowMs: this.#deps.clock.now(), keepMs: 2 * this.#periodMs }).catch(() => undefined);
  }

  /** @returns whether the period had an announcement already */
  async #append(id: string, periodsAgo: number, times: { nowMs: number; keepMs: number }): Promise<boolean> {
    const period = Math.floor(this.#deps.clock.now() / this.#periodMs) - periodsAgo;
    const key = { name: 'pulsework/patch', id: `${id}/${period}` };
    const signal = { kind: 'signal', name: 'known', eventId: 'known' } as const;
    return (
      (await this.#deps.storeOnce('sharing a known patch', (store) => store.append(key, signal, times))) === 'known'
    );
  }
}

function patchId({ name, version }: WorkflowVersion, patch: string): string {
  return `${name}/${version}/${patch}`;
}
