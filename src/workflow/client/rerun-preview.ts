// Reports the harm that a retry or fork may do: as a list before the call, and in the log after it.
import type { Logger } from '../../ports/logger.js';
import type { WorkflowKey, WorkflowSnapshot } from '../../ports/workflow-store.js';
import type { KnownFork } from '../records/fork-links.js';
import { findRerunRisks, type RerunRequest, type RerunRisks } from '../rerun/repeated-work.js';
import type { ClientHost } from './client-host.js';

export const MAX_LOGGED_REPEATS = 20;

export interface RerunPreview extends RerunRisks {
  readonly forks: readonly KnownFork[];
}

export async function previewRerun(
  host: ClientHost,
  source: WorkflowSnapshot,
  request: RerunRequest,
): Promise<RerunPreview> {
  return { ...findRerunRisks(source, request), forks: await host.records.quiet.forkLinks.list(source.record) };
}

export function listPreview({ repeats, interrupted, skippedCleanup, awaited, forks }: RerunPreview): readonly string[] {
  return [
    ...repeats,
    ...interrupted.map((step) => `interrupted ${step}`),
    ...skippedCleanup.map((step) => `skipped cleanup ${step}`),
    ...awaited.map((input) => `wait for ${input}`),
    ...forks.map(describeFork),
  ];
}

export function describeFork({ id, status }: KnownFork): string {
  return `fork ${JSON.stringify(id)} is ${status}`;
}

/** @param key that of the new run */
export function logPreview(
  logger: Logger,
  key: WorkflowKey,
  preview: RerunPreview,
  { kind, from }: RerunRequest,
): void {
  const { repeats, cleanup, skippedCleanup, saferStarts, forks } = preview;
  const about = { workflow: key.name, id: key.id };
  if (repeats.length > 0)
    logger[from === undefined ? 'warn' : 'info']('workflow may repeat finished work, with new idempotency keys', {
      ...about,
      repeats: repeats.slice(0, MAX_LOGGED_REPEATS),
      count: repeats.length,
    });
  if (cleanup.length > 0)
    logger.warn(
      'workflow reuses results that its cleanup may have undone; if so, cancel it and retry it with "from" set to the undone step',
      { ...about, cleanup: cleanup.slice(0, MAX_LOGGED_REPEATS) },
    );
  if (skippedCleanup.length > 0)
    logger.warn('workflow skips a cleanup although an earlier step runs again; release what that step acquires', {
      ...about,
      cleanup: skippedCleanup.slice(0, MAX_LOGGED_REPEATS),
      step: saferStarts[0]?.step,
    });
  if (kind === 'retry' && forks.length > 0)
    logger.warn('workflow is retried although it has a fork; cancel one of them if they do the same work', {
      ...about,
      forks: forks.slice(0, MAX_LOGGED_REPEATS).map(describeFork),
    });
}
