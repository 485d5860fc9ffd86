// Tells whether a live worker has a declared schedule. The worker says so once in each period. The questions of
// `release-presence.ts` need a worker to ask them, whereas a client must also get this answer when no worker is left.
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { RECORD_KINDS } from './record-kinds.js';
import type { StoreCalls } from '../store-calls.js';
import { isBuffered } from '../stored-records.js';

export interface AnnouncedConfig {
  readonly id: string;
  readonly periodMs: number;
}

const ANNOUNCEMENT = { kind: 'signal', name: 'known', eventId: 'known' } as const;

export class ScheduleConfigs {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  async announce(config: AnnouncedConfig): Promise<void> {
    const nowMs = this.#calls.now();
    await this.#calls.write('announcing a schedule', ({ store }) =>
      store.append(keyOfPeriod(config, nowMs), ANNOUNCEMENT, { nowMs, keepMs: 2 * config.periodMs }),
    );
  }

  /** Whether a worker has announced the config in the period of `atMs` or the one before. */
  isLive(config: AnnouncedConfig, atMs: number = this.#calls.now()): Promise<boolean> {
    return this.#calls.write('reading a schedule', async ({ store }) => {
      const wasAnnounced = (ms: number): Promise<boolean> => isBuffered(store, keyOfPeriod(config, ms), ANNOUNCEMENT);
      return (await wasAnnounced(atMs)) || wasAnnounced(atMs - config.periodMs);
    });
  }
}

function keyOfPeriod({ id, periodMs }: AnnouncedConfig, atMs: number): WorkflowKey {
  return { name: RECORD_KINDS.scheduleConfig.prefix, id: `${id}/${Math.floor(atMs / periodMs)}` };
}
