// Follows the forwarded trigger messages that wait for a newer version. That version may have no worker, as after a
// rollback, so their number is bounded.
import { minutes } from '../../core/base/options.js';
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import type { ControllerOutline } from '../storage/internal/controllers.js';
import type { IntakeDependencies } from '../intake/intake-dependencies.js';

/** The version's first pass after its return loads all copies. */
const MAX_COPIES = 10_000;
const MAX_BYTES = 32 * 2 ** 20;
/** Copies that wait for this long probably have no worker. */
const OVERDUE_THRESHOLD_MS = minutes(1);

export interface CopySummary {
  readonly key: string | undefined;
  /** The forwarding worker could not read the message, and has applied it to no run. */
  readonly isUnread?: true | undefined;
}

export interface BacklogStatus {
  readonly isFull: boolean;
  /** Later messages with these keys must wait. Empty once the copies are overdue, so that a rollback stops no key. */
  readonly unreadKeys: Iterable<string | undefined>;
}

interface Backlog {
  /** Changes with each pass of the controller, which empties its inbox. */
  readonly pass: number;
  readonly unreadKeys: Set<string | undefined>;
  oldestMs: number;
  seq: number;
  copies: number;
  bytes: number;
  isFull?: boolean;
}

export class ForwardingBacklogs {
  readonly #backlogsByVersion: Map<number, Backlog> = new Map();

  /** Reads only the copies that have arrived since the previous call. Calls must not overlap. @throws store errors */
  async statusOf(controller: ControllerOutline, deps: IntakeDependencies): Promise<BacklogStatus> {
    const { name, version, pass, lastPassMs } = controller;
    const known = this.#backlogsByVersion.get(version);
    const backlog: Backlog =
      known?.pass === pass ? known : { pass, unreadKeys: new Set(), oldestMs: Infinity, seq: 0, copies: 0, bytes: 0 };
    this.#backlogsByVersion.set(version, backlog);
    if (backlog.isFull === true) return { isFull: true, unreadKeys: [] };
    await readNewCopies(controller, backlog, deps);
    if (Math.max(backlog.oldestMs, lastPassMs) > deps.clock.now() - OVERDUE_THRESHOLD_MS) {
      return { isFull: false, unreadKeys: backlog.unreadKeys };
    }
    backlog.isFull = backlog.copies >= MAX_COPIES || backlog.bytes >= MAX_BYTES;
    if (backlog.isFull) {
      deps.logger.warn(
        'no more trigger messages are kept for a version without a worker; those that may be meant for it are dead-lettered, so redrive them once that version is deployed, and pause the workflow type until then if a wait for them can time out',
        { record: name, version, count: backlog.copies },
      );
    }
    return { isFull: backlog.isFull, unreadKeys: [] };
  }
}

async function readNewCopies({ name, id }: WorkflowKey, backlog: Backlog, deps: IntakeDependencies): Promise<void> {
  const added = await deps.records
    .controllers<unknown, CopySummary>('triggers')
    .commandsAfter({ name, id }, backlog.seq);
  backlog.seq = added.at(-1)?.seq ?? backlog.seq;
  backlog.oldestMs = Math.min(backlog.oldestMs, added[0]?.atMs ?? Infinity);
  backlog.copies += added.length;
  backlog.bytes += added.reduce((sum, { bytes }) => sum + bytes, 0);
  for (const { key, isUnread } of added.map(({ command }) => command)) {
    if (isUnread === true) backlog.unreadKeys.add(key);
  }
}
