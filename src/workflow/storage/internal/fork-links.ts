// The forks of each workflow, which its notes list.
import type { WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { startIdOf } from '../../events/run-identity.js';
import { RunNotes } from './run-notes.js';
import { Runs } from '../runs/runs.js';
import type { StoreCalls } from '../store-calls.js';

export interface KnownFork {
  readonly id: string;
  /** `gone` means that the fork was deleted, or that its call failed before it was stored. */
  readonly status: WorkflowRecord['status'] | 'gone';
}

/** Either id may be reused, so a link names both starts. */
interface Link {
  readonly originalStartId: string;
  readonly id: string;
  readonly startId: string;
}

export class ForkLinks {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** Call before storing the fork, so that no fork exists without its link. */
  add(original: WorkflowRecord, { id, startId }: Pick<Link, 'id' | 'startId'>): Promise<void> {
    const payload: Link = { originalStartId: startIdOf(original), id, startId };
    return new RunNotes(this.#calls).add(original, { name: 'fork', eventId: startId, payload });
  }

  /** Oldest first. */
  async list(original: WorkflowRecord): Promise<readonly KnownFork[]> {
    const links = (await new RunNotes(this.#calls).list(original, 'fork')).map(({ payload }) => payload as Link);
    const forks = new Map<string, KnownFork>();
    for (const { id, startId } of links.filter((link) => link.originalStartId === startIdOf(original))) {
      const fork = await new Runs(this.#calls).getOutline({ name: original.name, id });
      if (fork !== undefined && (fork.startId ?? startId) === startId) forks.set(id, { id, status: fork.status });
      else if (!forks.has(id)) forks.set(id, { id, status: 'gone' });
    }
    return [...forks.values()];
  }
}
