// The number of workflows with each status. Each count links to its workflows.
import type { VNode } from 'preact';
import type { StatusCount } from '../../src/operations/workflows/workflow-operations.js';
import { formatCount } from '../frame/format.js';
import { href } from '../frame/router.js';
import { usePoll } from '../frame/use-poll.js';

/** @param name one workflow, instead of all. */
export function StatusCounts({ name }: { readonly name: string | undefined }): VNode | null {
  const { data, error } = usePoll<readonly StatusCount[]>(
    'workflows/counts',
    name === undefined ? {} : { name },
    15_000,
  );
  if (data === undefined || error !== undefined) return null;
  return (
    <nav class="row" aria-label="Counts">
      {data.map(({ status, count, isCapped, queued }) => (
        <a key={status} class="button" href={href(['workflows'], { name, status })}>
          {`${formatCount(count)}${isCapped ? '+' : ''} ${status}`}
          {queued !== undefined && ` (${formatCount(queued)} queued)`}
        </a>
      ))}
    </nav>
  );
}
