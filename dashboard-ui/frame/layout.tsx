// The building blocks of a page.
import { Fragment, type ComponentChildren, type VNode } from 'preact';
import { useLayoutEffect } from 'preact/hooks';
import { formatAge, formatTime } from './format.js';
import { useSession } from './session.js';
import { Store, useStore } from './store.js';
import type { Poll } from './use-poll.js';

export type Tone = 'neutral' | 'info' | 'good' | 'warn' | 'bad';

interface Parent {
  readonly children?: ComponentChildren;
}

interface PageHeaderProps extends Parent {
  readonly title: string;
  readonly subtitle?: ComponentChildren;
  readonly badge?: ComponentChildren;
  readonly back?: { readonly href: string; readonly label: string } | undefined;
}

/** Its children are the page's actions. */
export function PageHeader({ title, subtitle, badge, back, children }: PageHeaderProps): VNode {
  useLayoutEffect(() => {
    document.title = `${title} · Pulsework`;
  }, [title]);
  return (
    <div class="page-header">
      <div>
        {back && (
          <a class="back" href={back.href}>
            <span aria-hidden="true">← </span>
            {back.label}
          </a>
        )}
        <div class="row">
          <h1>{title}</h1>
          {badge}
        </div>
        {subtitle && <div class="muted">{subtitle}</div>}
      </div>
      {children && <div class="row">{children}</div>}
    </div>
  );
}

interface CardProps extends Parent {
  readonly title?: string | undefined;
  readonly note?: ComponentChildren;
  readonly actions?: ComponentChildren;
  /** Removes the padding, for a table. */
  readonly flush?: boolean | undefined;
}

export function Card({ title, note, actions, flush = false, children }: CardProps): VNode {
  return (
    <section class="card">
      {(title ?? note ?? actions) && (
        <div class="card-header">
          {title && <h2>{title}</h2>}
          <div class="card-note">{note}</div>
          {actions && <div class="row">{actions}</div>}
        </div>
      )}
      <div class={flush ? 'card-flush' : 'card-body stack'}>{children}</div>
    </section>
  );
}

export function Stats({ children }: Parent): VNode {
  return <div class="stats">{children}</div>;
}

interface StatProps {
  readonly label: string;
  readonly value: ComponentChildren;
  readonly note?: ComponentChildren;
  readonly tone?: Tone | undefined;
  readonly href?: string | undefined;
}

export function Stat({ label, value, note, tone = 'neutral', href }: StatProps): VNode {
  const content = (
    <>
      <span class="stat-label">{label}</span>
      <span class={tone === 'neutral' ? 'stat-value' : `stat-value tone-${tone}`}>{value}</span>
      {note && <span class="stat-note">{note}</span>}
    </>
  );
  return href === undefined ? (
    <div class="card stat">{content}</div>
  ) : (
    <a class="card stat" href={href}>
      {content}
    </a>
  );
}

/** Leaves out items without a value. */
export function Facts({ items }: { readonly items: readonly (readonly [string, ComponentChildren])[] }): VNode {
  const present = items.filter(([, value]) => value !== undefined && value !== null && value !== false);
  return (
    <dl class="facts">
      {present.map(([label, value]) => (
        <Fragment key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </Fragment>
      ))}
    </dl>
  );
}

export function Badge({ tone = 'neutral', children }: Parent & { readonly tone?: Tone | undefined }): VNode {
  return <span class={`badge tone-${tone}`}>{children}</span>;
}

interface NoticeProps extends Parent {
  readonly tone?: Tone | undefined;
  readonly title?: ComponentChildren;
}

export function Notice({ tone = 'info', title, children }: NoticeProps): VNode {
  return (
    <div class={`notice tone-${tone}`} role={tone === 'bad' ? 'alert' : 'status'}>
      {title && <strong>{title}</strong>}
      <div>{children}</div>
    </div>
  );
}

export function Empty({ title, children }: Parent & { readonly title: string }): VNode {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <div>{children}</div>}
    </div>
  );
}

const tick = new Store(0);
setInterval(() => {
  if (!document.hidden) tick.set(tick.value + 1);
}, 1_000);

/** A relative time, with the exact time in its tooltip. */
export function Time({ ms }: { readonly ms: number | undefined }): VNode {
  useStore(tick);
  const { skewMs } = useSession();
  if (ms === undefined || Number.isNaN(new Date(ms).getTime())) return <span class="muted">–</span>;
  const iso = new Date(ms).toISOString();
  return (
    <time dateTime={iso} title={`${formatTime(ms)}\n${iso}`}>
      {formatAge(Date.now() + skewMs - ms)}
    </time>
  );
}

export function Field({
  label,
  hint,
  children,
}: Parent & { readonly label: string; readonly hint?: ComponentChildren }): VNode {
  return (
    <div class="field">
      <label>
        <span>{label}</span>
        {children}
      </label>
      {hint && <small class="muted">{hint}</small>}
    </div>
  );
}

interface LoadedProps<T> {
  readonly poll: Poll<T>;
  readonly children: (data: T) => ComponentChildren;
}

/** Shows the loading, error and stale states. The content stays mounted through an error, so forms keep their input. */
export function Loaded<T>({ poll, children }: LoadedProps<T>): VNode {
  const { data, error, slow, updatedMs = 0, refresh } = poll;
  const problem = error?.message ?? (slow ? 'The server is slow to answer.' : undefined);
  if (data !== undefined) {
    return (
      <>
        {problem !== undefined && (
          <Notice tone="warn" title={`Showing data from ${formatTime(updatedMs)}`}>
            {problem}
          </Notice>
        )}
        <Fragment key="content">{children(data)}</Fragment>
      </>
    );
  }
  if (error === undefined) {
    return (
      <div class="loading" role="status">
        Loading… {problem}
      </div>
    );
  }
  return (
    <Notice tone="bad" title={error.status === 404 ? 'Not found' : 'Could not load this view'}>
      <p>{problem}</p>
      <button type="button" onClick={refresh}>
        Try again
      </button>
    </Notice>
  );
}
