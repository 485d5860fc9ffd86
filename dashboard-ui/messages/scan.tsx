// Keeps a view up to date that reads topics at each refresh.
import type { VNode } from 'preact';
import { Time } from '../frame/layout.js';
import type { Query } from '../frame/router.js';
import { useSession } from '../frame/session.js';
import { usePoll, type Poll } from '../frame/use-poll.js';

const MIN_PAUSE_MS = 2_000;
/** An open tab keeps the broker reading for at most a tenth of the time. */
const PAUSE_TO_SCAN_TIME_RATIO = 9;

export function useScan<T>(path: string, query: Query): Poll<T> {
  return usePoll<T>(path, query, (_, tookMs) => Math.max(MIN_PAUSE_MS, tookMs * PAUSE_TO_SCAN_TIME_RATIO));
}

/** After a long scan, the next one is minutes away. */
export function ScanAge({ poll: { updatedMs, refresh } }: { readonly poll: Poll<unknown> }): VNode | null {
  const { skewMs } = useSession();
  if (updatedMs === undefined) return null;
  return (
    <span class="muted">
      Updated <Time ms={updatedMs + skewMs} /> ·{' '}
      <button type="button" class="link" onClick={refresh}>
        Refresh
      </button>
    </span>
  );
}
