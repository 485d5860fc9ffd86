// The number of workflows with each status that match the other filters. Each count links to its workflows.
import type { VNode } from 'preact';
import type { StatusCount } from '../../src/tools/operations/workflows/match-counts.js';
import { formatCount } from '../frame/format.js';
import { href } from '../frame/router.js';
import type { Filters } from '../frame/search-form.js';
import { usePoll } from '../frame/use-poll.js';

export function StatusCounts({ filters }: { readonly filters: Filters }): VNode | null {
  const { data, error } = usePoll<readonly StatusCount[]>('workflows/counts', { ...filters, status: undefined });
  if (data === undefined || error !== undefined) return null;
  return (
    <nav class="row" aria-label="Counts">
      {data.map(({ status, count, isCapped, queued }) => (
        <a key={status} class="button" href={href(['workflows'], { ...filters, status })}>
          {`${formatCount(count)}${isCapped ? '+' : ''} ${status}`}
          {queued !== undefined && ` (${formatCount(queued)} queued)`}
        </a>
      ))}
    </nav>
  );
}
