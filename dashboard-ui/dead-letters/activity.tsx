// The progress and results of redrives and purges. They run on the server, so every tab shows them.
import type { VNode } from 'preact';
import type { RedriveOrPurgeJob } from '../../src/tools/operations/dead-letters/browsing/types.js';
import { Action } from '../frame/actions.js';
import { formatCount, plural, shortTopic } from '../frame/format.js';
import { Badge, Card, Time, type Tone } from '../frame/layout.js';
import { usePoll } from '../frame/use-poll.js';
import { HandlerName } from '../frame/handler-name.js';

const MAX_FINISHED = 3;

/** Shows every running change, and the latest finished ones that `about` accepts. */
export function Activity({ about = () => true }: { about?: (change: RedriveOrPurgeJob) => boolean }): VNode | null {
  const { data = [] } = usePoll<RedriveOrPurgeJob[]>('dead-letters/changes', {}, (changes) =>
    changes.some(isActive) ? 500 : 2_000,
  );
  const finished = data.filter((change) => !isActive(change) && about(change)).slice(0, MAX_FINISHED);
  const shown = [...data.filter(isActive), ...finished];
  if (shown.length === 0) return null;
  return (
    <Card title="Activity" flush>
      <ul class="letters-activity">
        {shown.map((change) => (
          <Entry key={change.id} change={change} />
        ))}
      </ul>
    </Card>
  );
}

function Entry({ change }: { change: RedriveOrPurgeJob }): VNode {
  const { id, action, state, handler, topics, search, reason, error, confirmedAtMs = 0 } = change;
  const { completed, failed, total } = countsOf(change);
  const [tone, label] = badgeOf(change);
  return (
    <li>
      <span role="status">
        <Badge tone={tone}>{label}</Badge>
      </span>
      <div class="letters-reason">
        <strong>
          {action === 'redrive' ? 'Redrove' : 'Purged'} {formatCount(completed)} of {plural(total, 'letter')}
        </strong>
        <span class="muted">
          {' '}
          · {handler ? <HandlerName name={handler} /> : topics.map(shortTopic).join(', ')}
          {search && ` · matching "${search}"`}
          {reason && ` · ${reason}`}
        </span>
        {isActive(change) && (
          <progress aria-label={`Progress of the ${action}`} value={completed + failed} max={total} />
        )}
        <div>{remarksOn(change).join(' ')}</div>
        {error && <div class="letters-error">{error}</div>}
      </div>
      <span class="muted">
        <Time ms={confirmedAtMs} />
      </span>
      {isActive(change) && (
        <Action
          label={`Cancel ${action}`}
          disabled={state === 'cancelling'}
          run={(_, post) => post('dead-letters/cancel', { change: id })}
        />
      )}
    </li>
  );
}

function isActive({ state }: RedriveOrPurgeJob): boolean {
  return state === 'running' || state === 'cancelling';
}

function countsOf({ progress, counted }: RedriveOrPurgeJob): Record<'completed' | 'failed' | 'total', number> {
  return { completed: progress?.completed ?? 0, failed: progress?.failed ?? 0, total: counted?.selected ?? 0 };
}

function badgeOf(change: RedriveOrPurgeJob): [Tone, string] {
  const { state, counted } = change;
  const { completed, failed, total } = countsOf(change);
  if (isActive(change)) return ['info', state === 'running' ? 'Running' : 'Cancelling'];
  if (state !== 'done') return state === 'failed' ? ['bad', 'Failed'] : ['neutral', 'Cancelled'];
  if (failed > 0) return ['bad', 'Failed again'];
  if (completed < total) return ['warn', 'Incomplete'];
  return ['good', counted?.routes['retry-topic'] === undefined ? 'Succeeded' : 'Sent'];
}

function remarksOn(change: RedriveOrPurgeJob): string[] {
  const { state, counted, progress } = change;
  const { completed, failed, total } = countsOf(change);
  const rest = total - completed - failed;
  return [
    state === 'running' && progress === undefined && 'Waiting for the topic.',
    failed > 0 && `${plural(failed, 'letter')} failed again. Each failure is listed as a new dead letter.`,
    completed > 0 &&
      counted?.routes['retry-topic'] !== undefined &&
      'The workers receive redriven letters from the retry topic.',
    rest > 0 &&
      state === 'done' &&
      `Not found: ${formatCount(rest)}. Another operation may have removed or moved them.`,
    rest > 0 && (state === 'cancelled' || state === 'failed') && 'The other letters stay in place.',
  ].filter((remark) => remark !== false);
}
