// The problems of running workflows. Each counts the workflows of one type, whichever workers report them.
import { pluralizeCount } from '../../../core/base/pluralize.js';
import {
  MAX_AFFECTED_WORKFLOWS,
  affectedWorkflowsOf,
  type AffectedWorkflows,
} from '../../../ports/affected-workflows.js';
import type { StallHealth } from '../../../ports/runtime-view.js';
import type { AttentionItem, WaitRow } from './types.js';
import { LONG_WAIT_MS, formatWait } from './waiting.js';

export function buildWorkflowStallItems(
  stalls: readonly StallHealth[],
  waits: readonly WaitRow[],
  redactText: (text: string) => string,
): AttentionItem[] {
  const groups = new Map<string, AffectedWorkflows & { readonly reason: string }>();
  for (const stall of stalls) {
    const affected = affectedWorkflowsOf(stall);
    if (affected === undefined) continue;
    const id = `workflows ${affected.problem} ${affected.name}`;
    const { reason = stall.reason, idHashes = [] } = groups.get(id) ?? {};
    groups.set(id, { ...affected, reason, idHashes: [...new Set([...idHashes, ...affected.idHashes])] });
  }
  return [...groups].map(([id, group]) => {
    const { name, problem, idHashes, reason } = group;
    return {
      id,
      level: problem === 'paused' ? 'warning' : 'error',
      title: `${name}: ${describeProblem(group, waits)}`,
      cause: `${idHashes.length > 1 ? 'For example: ' : ''}${redactText(reason)}`,
      scope: 'application',
      target: {
        view: 'workflows',
        workflow: name,
        status: 'running',
        ...(problem === 'failing' && { isFailing: true }),
      },
    };
  });
}

function describeProblem({ name, problem, idHashes }: AffectedWorkflows, waits: readonly WaitRow[]): string {
  const bound = idHashes.length >= MAX_AFFECTED_WORKFLOWS ? 'at least ' : '';
  switch (problem) {
    case 'failing':
    case 'hanging':
      return `${bound}${pluralizeCount(idHashes.length, 'workflow')} with a ${problem} step`;
    case 'child':
      return `${bound}${pluralizeCount(idHashes.length, 'stopped workflow waits', 'stopped workflows wait')} for a child`;
    case 'queue': {
      const queued = waits.find((row) => row.name === name && row.reason === 'limit')?.count;
      return queued === undefined ? 'queued workflows' : pluralizeCount(queued, 'queued workflow');
    }
    case 'paused':
      return 'paused';
    case 'ticks':
    case 'held':
      break;
  }
  // A later release may also report other problems.
  return 'workflows are not making progress';
}

export function buildLongWaitItems({ name, reason, count = 0, oldestMs = 0 }: WaitRow): AttentionItem[] {
  if (reason !== 'worker' || oldestMs < LONG_WAIT_MS) return [];
  return [
    {
      id: `workflows waiting ${name}`,
      level: 'warning',
      title: `${name}: ${pluralizeCount(count, 'workflow waits', 'workflows wait')} for a worker`,
      cause: `The oldest has been due for ${formatWait(oldestMs)}. Add workers that have its version, or raise "workflows.concurrency".`,
      scope: 'application',
      target: { view: 'workflows', workflow: name, status: 'running' },
    },
  ];
}
