// The list of problems at the top of the overview.
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { AttentionItem, Overview } from '../../src/tools/operations/monitor/types.js';
import { Badge, Card, Notice } from '../frame/layout.js';
import { href } from '../frame/router.js';
import { SCOPES, TONES } from './figures.js';

const FIRST_ITEMS = 6;

export function Attention({ overview }: { readonly overview: Overview }): JSX.Element {
  const { attention, isLoading, handlers } = overview;
  const [showsAll, setShowsAll] = useState(false);
  if (attention.length === 0) {
    if (isLoading) return <Notice tone="neutral">Checking for problems…</Notice>;
    return handlers.some(({ status }) => status.level === 'unknown') ? (
      <Notice tone="neutral">No problems were found, but the state of some handlers is unknown.</Notice>
    ) : (
      <Notice tone="good">Nothing needs attention.</Notice>
    );
  }
  const toggle = attention.length > FIRST_ITEMS && (
    <button type="button" aria-expanded={showsAll} onClick={() => setShowsAll(!showsAll)}>
      {showsAll ? 'Show fewer' : `Show all ${attention.length}`}
    </button>
  );
  return (
    <Card title="Needs attention" actions={toggle} flush>
      <ul class="attention" aria-label="Problems">
        {attention
          .slice(0, showsAll ? undefined : FIRST_ITEMS)
          .map(({ id, level, title, cause, scope, share, target }) => (
            <li key={id}>
              <Badge tone={TONES[level]}>{level === 'error' ? 'Error' : 'Warning'}</Badge>
              <div>
                <strong>{target === undefined ? title : <a href={linkTo(target)}>{title}</a>}</strong>
                <p>{cause}</p>
              </div>
              <span class="muted nowrap">{share ? `${share.affected} of ${share.total} workers` : SCOPES[scope]}</span>
            </li>
          ))}
      </ul>
    </Card>
  );
}

function linkTo(target: NonNullable<AttentionItem['target']>): string {
  if (target.view === 'workers') return href(['workers']);
  if (target.view === 'handler') return href(['handlers', target.handler]);
  if (target.view === 'dead-letters') return href(['dead-letters'], { handler: target.handler });
  return href(['workflows'], { name: target.workflow, status: target.status, failing: target.isFailing && 'true' });
}
