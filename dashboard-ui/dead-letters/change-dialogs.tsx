// Starts a redrive or purge: an optional edit, a count on the server, and a confirmation of that count.
import type { VNode } from 'preact';
import { useEffect, useRef, useState } from 'preact/hooks';
import type {
  RedriveOrPurgeRequest,
  RedriveOrPurgeJob,
  LetterFilter,
} from '../../src/tools/operations/dead-letters/browsing/types.js';
import type { HandlerSummary } from '../../src/tools/operations/monitor/types.js';
import { Action, Dialog } from '../frame/actions.js';
import { createPost, type Post } from '../frame/api.js';
import { formatCount, plural, shortTopic } from '../frame/format.js';
import { HandlerEffects } from '../frame/handler-effects.js';
import { Facts, Field, Loaded, Notice } from '../frame/layout.js';
import { useSession } from '../frame/session.js';
import { usePoll } from '../frame/use-poll.js';
import { NO_REASON } from './listing.js';
import { HandlerName } from '../frame/handler-name.js';

interface ButtonProps {
  readonly target: LetterFilter;
  /** Ends the labels of the buttons, as in "Purge group". */
  readonly noun?: string | undefined;
  readonly onConfirmed?: (() => void) | undefined;
  /** The text to edit, if the letter allows it. */
  readonly payload?: string | undefined;
}

export function ChangeButtons({ target, noun = '', payload, onConfirmed }: ButtonProps): VNode {
  const [prepared, setPrepared] = useState<RedriveOrPurgeJob>();
  const [draft, setDraft] = useState(payload);
  const prepare = async (post: Post, request: RedriveOrPurgeRequest): Promise<void> =>
    setPrepared(await post<RedriveOrPurgeJob>('dead-letters/prepare', { ...target, ...request }));
  return (
    <>
      <Action label={`Redrive ${noun}`.trim()} kind="primary" run={(_, post) => prepare(post, { action: 'redrive' })} />
      {payload !== undefined && (
        <Action
          label="Edit and redrive"
          confirm={{ title: 'Edit the payload', label: 'Continue' }}
          run={(_, post) => prepare(post, { action: 'redrive', payload: draft })}
        >
          <Field
            label="New payload"
            hint="The payload is validated for the handler. The key and the properties stay the same."
          >
            <textarea
              class="mono"
              rows={14}
              spellcheck={false}
              value={draft}
              onInput={(event) => setDraft(event.currentTarget.value)}
            />
          </Field>
        </Action>
      )}
      <Action label={`Purge ${noun}`.trim()} kind="danger" run={(_, post) => prepare(post, { action: 'purge' })} />
      {prepared && (
        <Confirmation
          key={prepared.id}
          prepared={prepared}
          onConfirmed={onConfirmed}
          onClose={() => setPrepared(undefined)}
        />
      )}
    </>
  );
}

interface ConfirmationProps extends Pick<ButtonProps, 'onConfirmed'> {
  readonly prepared: RedriveOrPurgeJob;
  readonly onClose: () => void;
}

function Confirmation({ prepared, onConfirmed, onClose }: ConfirmationProps): VNode {
  const { id, action, letter, handler, search, topics } = prepared;
  const poll = usePoll<RedriveOrPurgeJob>('dead-letters/change', { change: id }, ({ state }) =>
    state === 'counting' ? 200 : Infinity,
  );
  const count = poll.data?.counted?.selected ?? 0;
  const isCounting = useRef(true);
  isCounting.current = (poll.data ?? prepared).state === 'counting';
  // An abandoned count would hold the topic until it ends.
  useEffect(
    () => () => {
      if (isCounting.current) createPost()('dead-letters/cancel', { change: id }).catch(() => undefined);
    },
    [id],
  );
  const confirm = async (form: FormData, post: Post): Promise<void> => {
    const ratePerSecond = Number(form.get('rate')) || undefined;
    const maxDeliveries = Number(form.get('attempts')) || undefined;
    const allowReordering = form.has('allowReordering');
    await post('dead-letters/confirm', { change: id, ratePerSecond, maxDeliveries, allowReordering });
    onConfirmed?.();
  };
  const verb = action === 'redrive' ? 'Redrive' : 'Purge';
  return (
    <Dialog
      title={`${verb} ${subjectOf(prepared)}`}
      confirmLabel={count === 0 ? verb : `${verb} ${plural(count, 'letter')}`}
      kind={action === 'redrive' ? 'primary' : 'danger'}
      disabled={count === 0}
      onConfirm={confirm}
      onClose={onClose}
    >
      <Facts
        items={[
          ['Letter', letter],
          ['Search', search],
          ['Handler', handler && <HandlerName name={handler} />],
          [topics.length === 1 ? 'Topic' : 'Topics', topics.map(shortTopic).join(', ')],
        ]}
      />
      <Loaded poll={poll}>{(change) => <Count change={change} />}</Loaded>
    </Dialog>
  );
}

function subjectOf({ letter, isEdited, ids, search, group }: RedriveOrPurgeJob): string {
  if (letter !== undefined) return isEdited ? 'the edited letter' : 'the letter';
  if (ids !== undefined) return 'the selected letters';
  if (search !== undefined) return 'all matching letters';
  return group === undefined ? 'all letters of the handler' : 'the whole group';
}

function Reasons({
  counted: { reasons = [], selected },
}: {
  counted: NonNullable<RedriveOrPurgeJob['counted']>;
}): VNode {
  const others = reasons.reduce((rest, { count }) => rest - count, selected);
  return (
    <div class="letters-reasons" role="group" aria-label="Reasons" tabIndex={0}>
      {reasons.map(({ reason, count, isExample }) => (
        <div key={reason}>
          <strong>{formatCount(count)}</strong>
          <span>
            {reason || NO_REASON}
            {isExample && <span class="muted"> and similar</span>}
          </span>
        </div>
      ))}
      {others > 0 && (
        <div>
          <strong>{formatCount(others)}</strong>
          <span class="muted">Other reasons</span>
        </div>
      )}
    </div>
  );
}

function Count({ change }: { change: RedriveOrPurgeJob }): VNode {
  const { state, counted, progress, error } = change;
  if (state === 'counting') {
    return (
      <div class="letters-scan muted">
        <progress aria-label="Letters counted" value={progress?.scanned} max={progress?.total || 1} />
        {progress === undefined ? 'Waiting for the topic…' : 'Counting letters…'}
      </div>
    );
  }
  if (counted === undefined) {
    return (
      <Notice tone="bad" title="Nothing was changed">
        {error}
      </Notice>
    );
  }
  const { selected, skipped, problems, reordered } = counted;
  return (
    <>
      {skipped > 0 && (
        <Notice tone="warn" title={`${plural(skipped, 'letter')} will be skipped`}>
          {problems.map(({ reason }) => (
            <div key={reason}>{reason}</div>
          ))}
        </Notice>
      )}
      {selected + skipped === 0 && (
        <Notice tone="info">No letters are left. They may have been redriven or purged.</Notice>
      )}
      {selected > 0 && change.action === 'redrive' && (
        <HandlerEffects action="redrive" isAffected={(handler) => mayOwnLetters(handler, change)} />
      )}
      {selected > 0 && <Reasons counted={counted} />}
      {reordered !== undefined && (
        <label class="row">
          <input type="checkbox" name="allowReordering" required />
          Run {plural(reordered, 'letter')} out of order. Later messages with the same key may already have run.
        </label>
      )}
      {selected > 0 && <Consequences change={change} counted={counted} />}
    </>
  );
}

function mayOwnLetters({ name, deadLetterTopics }: HandlerSummary, { handler, topics }: RedriveOrPurgeJob): boolean {
  return handler === undefined ? deadLetterTopics.some((topic) => topics.includes(topic)) : name === handler;
}

function Consequences({
  change,
  counted,
}: {
  change: RedriveOrPurgeJob;
  counted: NonNullable<RedriveOrPurgeJob['counted']>;
}): VNode {
  const { standalone } = useSession();
  const { handler, 'retry-topic': retried } = counted.routes;
  const scope =
    (change.letter ?? change.ids) !== undefined ? '' : 'Letters that arrive after this count are not affected.';
  if (change.action === 'purge') {
    return (
      <Notice tone="bad" title={`This permanently deletes ${plural(counted.selected, 'letter')}`}>
        Only a file from <code>pulsework dead-letters export</code> can restore them. {scope}
      </Notice>
    );
  }
  return (
    <>
      <p>
        {handler &&
          `The handler runs in ${standalone ? "the dashboard's process" : 'this worker'} for ${plural(handler, 'letter')}. `}
        {retried && `The workers receive ${plural(retried, 'letter')} through the retry topic. `}
        Other subscriptions do not receive the letters. {scope}
      </p>
      <div class="letters-settings">
        {counted.selected > 1 && (
          <Field label="Letters per second">
            <input name="rate" type="number" min="0.001" step="any" placeholder="No limit" />
          </Field>
        )}
        {handler && (
          <Field label="Attempts per letter">
            <input name="attempts" type="number" min="1" defaultValue="1" placeholder="The handler's limit" />
          </Field>
        )}
      </div>
    </>
  );
}
