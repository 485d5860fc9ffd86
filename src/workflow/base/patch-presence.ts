// Tells whether a live worker knows a patch that no definition declares. A worker that has seen its code ask for the
// patch says so once in each period.
import { seconds, minutes } from '../../core/base/options.js';
import { PollingLoop } from '../../core/base/timers.js';
import type { Clock } from '../../ports/clock.js';
import type { WorkflowVersion } from '../../ports/workflow-store.js';
import type { CallStore } from '../events/stored-records.js';
import type { Execution } from '../replay/execution.js';
import { announcePresence, isPresent, type PresenceSubject } from './presence.js';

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
  isKnownToLiveWorker(workflow: WorkflowVersion, name: string): Promise<boolean> {
    const subject = this.#subjectOf(patchId(workflow, name));
    return this.#deps.storeOnce('sharing a known patch', (store) => isPresent(store, subject, this.#deps.clock.now()));
  }

  close(): void {
    this.#isAnnouncing = false;
    this.#loop.stop();
  }

  /** The scan reports an outage of the store. */
  async #announce(id: string): Promise<void> {
    const nowMs = this.#deps.clock.now();
    await this.#deps
      .storeOnce('sharing a known patch', (store) => announcePresence(store, this.#subjectOf(id), nowMs))
      .catch(() => undefined);
  }

  #subjectOf(id: string): PresenceSubject {
    return { name: 'pulsework/patch', id, periodMs: this.#periodMs };
  }
}

function patchId({ name, version }: WorkflowVersion, patch: string): string {
  return `${name}/${version}/${patch}`;
}
