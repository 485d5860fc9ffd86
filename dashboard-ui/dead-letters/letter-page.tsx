// One dead letter: its failure, payload and origin.
import type { VNode } from 'preact';
import type { LetterResponse, LettersResponse } from '../../src/tools/dashboard/routes/dead-letters.js';
import { formatTime } from '../frame/format.js';
import { Badge, Card, Facts, Loaded, Notice, PageHeader } from '../frame/layout.js';
import { href, type PageProps } from '../frame/router.js';
import { useSession } from '../frame/session.js';
import { usePoll } from '../frame/use-poll.js';
import { Value } from '../frame/value.js';
import { Activity } from './activity.js';
import { ChangeButtons } from './change-dialogs.js';
import { NO_REASON, Nothing, Status, pollInterval } from './listing.js';
import { HandlerLink } from '../frame/handler-name.js';

export function LetterPage({ params }: PageProps): VNode {
  const id = params['id'] ?? '';
  const listed = usePoll<LettersResponse>('dead-letters/letters', { id }, pollInterval);
  const row = listed.data?.items[0];
  // A letter never changes, so only its presence is polled.
  const detail = usePoll<LetterResponse>(row && 'dead-letters/letter', { id }, () => Infinity);
  const letter = row && detail.data;
  const back =
    row?.group === undefined
      ? { href: href(['dead-letters']), label: 'Dead letters' }
      : { href: href(['dead-letters', 'groups', row.group]), label: 'Dead letter group' };
  return (
    <>
      <PageHeader title={`Letter ${id}`} back={back} badge={letter && <Badge tone="bad">{letter.cause}</Badge>}>
        {letter && (
          <ChangeButtons target={{ id }} payload={'text' in letter.editing ? letter.editing.text : undefined} />
        )}
      </PageHeader>
      <Activity about={(change) => change.letter === id} />
      {listed.data && <Status status={listed.data.status} />}
      <Loaded poll={listed}>
        {({ status }) =>
          row === undefined ? (
            <Card>
              <Nothing status={status} title="This letter is no longer in its topic">
                It was redriven or purged, or it expired.
              </Nothing>
            </Card>
          ) : (
            <Loaded poll={detail}>{(found) => <Letter letter={found} />}</Loaded>
          )
        }
      </Loaded>
    </>
  );
}

function Letter({ letter }: { letter: LetterResponse }): VNode {
  const { editing, payloadError, schemaType, causeChain, stack, properties } = letter;
  const { readOnly } = useSession();
  return (
    <div class="letters-layout">
      <div class="stack">
        <Card title="Failure">
          <div class="stack">
            <strong class="letters-reason">{letter.reason || NO_REASON}</strong>
            {causeChain && <Facts items={[['Caused by', causeChain]]} />}
            {stack && <Value label="Stack trace" value={stack} />}
          </div>
        </Card>
        <Card title="Message" note={schemaType && `${schemaType} schema`}>
          <div class="stack">
            {payloadError && (
              <Notice tone="warn" title="The payload cannot be decoded">
                {payloadError}
              </Notice>
            )}
            <Value label="Payload" value={{ ...letter.payload, bytes: letter.payloadBytes }} />
            {'lockedBecause' in editing && !readOnly && (
              <div class="muted">
                This payload cannot be edited here because {editing.lockedBecause}. Use{' '}
                <code>pulsework dead-letters redrive --payload-file</code>.
              </div>
            )}
          </div>
        </Card>
      </div>
      <div class="stack">
        <Card title="Details">
          <Details letter={letter} />
        </Card>
        {properties.length > 0 && (
          <Card title="Properties">
            <Facts items={properties} />
          </Card>
        )}
      </div>
    </div>
  );
}

function Details({ letter }: { letter: LetterResponse }): VNode {
  const { handler, traceId, traceUrl, eventTimeMs } = letter;
  const mono = (text: string | undefined): VNode | undefined =>
    text === undefined ? undefined : <span class="mono">{text}</span>;
  return (
    <Facts
      items={[
        ['Handler', handler && <HandlerLink name={handler} />],
        ['Subscription', letter.subscription],
        ['Key', mono(letter.key)],
        ['Failed', formatTime(letter.failedAtMs)],
        ['Event time', eventTimeMs && formatTime(eventTimeMs)],
        ['Attempts', letter.attempts],
        ['Redrives', letter.redrives],
        [
          'Trace',
          traceUrl === undefined ? (
            mono(traceId)
          ) : (
            <a class="mono" href={traceUrl} target="_blank" rel="noreferrer">
              {traceId}
            </a>
          ),
        ],
        ['Fingerprint', mono(letter.fingerprint)],
        ['Original topic', letter.originTopic],
        ['Original id', mono(letter.originId)],
        ['Stored in', letter.topic],
      ]}
    />
  );
}
