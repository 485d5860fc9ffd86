// Reports the work that a retry or fork would repeat: as a list before the call, and in the log after it.
import { ignoreDamagedOrUnreadable } from '../../../core/formats/damaged-data.js';
import type { Logger } from '../../../ports/logger.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../../ports/workflow/workflow-store.js';
import type { KnownFork } from '../../storage/internal/fork-links.js';
import { summarizeChild, type FamilyReader } from '../../rerun/family-work.js';
import { findDroppedWork, type DroppedWork } from '../../rerun/refusal.js';
import { findRerunRisks, type RerunRisks } from '../../rerun/repeated-work.js';
import type { RerunRequest } from '../../rerun/rerun-request.js';
import { FINISHED, type StandingWork } from '../../rerun/standing-work.js';
import type { ClientHost } from '../client-host.js';
import { ReadMemo } from './read-memo.js';

const MAX_LOGGED_REPEATS = 20;

export interface RerunPreview extends RerunRisks, DroppedWork {
  readonly forks: readonly KnownFork[];
  /** Set if `forks` is empty because a row is damaged. */
  readonly hasUnreadableForks?: true | undefined;
  /** The run failed because its code cancelled a scope, as a signal handler may do for a customer's cancellation. */
  readonly hasCancelledScope: boolean;
}

/** The preview of a retry that stays in its run. */
export const NOTHING_REPEATED: RerunPreview = {
  compensated: [],
  keptUndone: [],
  namedChildren: [],
  childrenInDoubt: [],
  awaited: [],
  earlySignals: [],
  repeats: [],
  standing: [],
  forks: [],
  hasCancelledScope: false,
};

/** @throws WorkflowError WORKFLOW_NOT_FOUND if the journal does not have `from` */
export async function previewRerun(
  host: ClientHost,
  source: WorkflowSnapshot,
  request: RerunRequest,
  reader: FamilyReader = { ...createFamilyReader(host, new ReadMemo()), readsRepeats: true },
): Promise<RerunPreview> {
  const work = await findDroppedWork(reader, source, request);
  const forks = await host.records.quiet.forkLinks.list(source.record).catch(ignoreDamagedOrUnreadable);
  return {
    ...findRerunRisks(source, request),
    ...work,
    forks: forks ?? [],
    ...(forks === undefined && { hasUnreadableForks: true }),
    hasCancelledScope: source.record.status === 'failed' && source.record.error?.code === 'WORKFLOW_SCOPE_CANCELLED',
  };
}

export function createFamilyReader({ names, records }: ClientHost, memo: ReadMemo): FamilyReader {
  return {
    names,
    readChild: (child) =>
      memo.once(child.resumes ? 'work after the cut' : 'all work', child.key, async () =>
        summarizeChild(await records.quiet.runs.read(child.key), child),
      ),
  };
}

export function listPreview(preview: RerunPreview): readonly string[] {
  const { standing, repeats, keptUndone, awaited, forks } = preview;
  return [
    ...[...standing, ...repeats].map(describeWork),
    ...keptUndone.map(({ step, from }) => `compensated ${step}, which runs again only from ${JSON.stringify(from)}`),
    ...awaited.map((input) => `wait for ${input}`),
    ...forks.map(describeFork),
    ...(preview.hasUnreadableForks ? ['forks cannot be read'] : []),
  ];
}

function describeWork({ subject, state }: StandingWork): string {
  return state === FINISHED ? subject : `${subject} ${state}`;
}

export function describeFork({ id, status }: KnownFork): string {
  return `fork ${JSON.stringify(id)} is ${status}`;
}

/** @param key that of the new run */
export function logPreview(logger: Logger, key: WorkflowKey, preview: RerunPreview, { kind }: RerunRequest): void {
  const { repeats, forks } = preview;
  const about = { workflow: key.name, id: key.id };
  if (repeats.length > 0) {
    logger.info('workflow may repeat finished work, with new idempotency keys', {
      ...about,
      repeats: repeats.slice(0, MAX_LOGGED_REPEATS).map(describeWork),
      count: repeats.length,
    });
  }
  if (kind === 'retry' && forks.length > 0) {
    logger.warn('workflow is retried although it has a fork; cancel one of them if they do the same work', {
      ...about,
      forks: forks.slice(0, MAX_LOGGED_REPEATS).map(describeFork),
    });
  }
}
