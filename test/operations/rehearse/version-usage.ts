// What the scan of a rehearsal has found for version 1 of "order", which has one unfinished run.
import type { VersionUsage } from '../../../src/tools/operations/rehearse/workflows/workflow-scan.js';

export function versionUsage(fields: Partial<VersionUsage> = {}): VersionUsage {
  const counts = { runs: 1, schedules: 0, endlessRuns: 0, waitingBySignal: {} };
  const lists = { patches: [], waitingIds: {}, blockingIds: [], triggerTopics: [] };
  return { name: 'order', version: 1, ...counts, ...lists, ...fields };
}
