// The parts that the lists of groups and letters share. Their search and page number are in the URL.
import type { ComponentChildren, VNode } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import type { IndexStatus, LetterFilter, Page } from '../../src/tools/operations/dead-letters/browsing/types.js';
import { formatCount } from '../frame/format.js';
import { Empty, Field, Notice } from '../frame/layout.js';
import { href, navigate } from '../frame/router.js';
import { SearchForm, filtersOf, type Filters } from '../frame/search-form.js';
import { usePoll, type Poll } from '../frame/use-poll.js';

const PAGE_SIZE = 25;

export const NO_REASON = 'No reason recorded';

export interface Place {
  readonly path: readonly string[];
  readonly query: URLSearchParams;
}

/**
 * Keeps the previous page until the next one arrives, so that the pager keeps the focus. Goes to the last page if the
 * list has become too short for the current one.
 */
export function usePage<T extends Page<unknown>>(
  path: string | undefined,
  filter: Omit<LetterFilter, 'ids'>,
  place: Place,
): Poll<T> {
  const poll = usePoll<T>(path, { ...filter, ...rangeOf(place) }, pollInterval);
  const total = poll.data?.status.isComplete ? poll.data.total : Infinity;
  const isPastEnd = rangeOf(place).offset >= Math.max(1, total);
  useLayoutEffect(() => {
    if (isPastEnd) navigate(hrefOfPage(place, lastPageOf(total)), { replace: true });
  }, [isPastEnd]);
  const previous = useRef<T | undefined>(undefined);
  if (poll.data !== undefined || poll.error !== undefined || path === undefined) previous.current = poll.data;
  return { ...poll, data: previous.current };
}

function rangeOf({ query }: Place): { offset: number; limit: number } {
  const page = Number(query.get('page'));
  return { offset: Number.isSafeInteger(page) && page > 0 ? (page - 1) * PAGE_SIZE : 0, limit: PAGE_SIZE };
}

function lastPageOf(total: number): number {
  return Math.max(1, Math.ceil(total / PAGE_SIZE));
}

function hrefOfPage({ path, query }: Place, page: number): string {
  return href(path, { ...Object.fromEntries(query), page });
}

export function pollInterval({ status }: Page<unknown>): number {
  return (!status.isComplete || status.isStale) && status.problems.length === 0 ? 500 : 2_000;
}

export function Status({ status: { problems, scan, isStale } }: { status: IndexStatus }): VNode {
  return (
    <>
      {problems.map((problem) => (
        <Notice key={problem} tone="warn">
          {problem}
        </Notice>
      ))}
      {scan !== undefined && (
        <div class="letters-scan muted">
          <progress aria-label="Letters read" value={scan.scanned} max={Math.max(1, scan.total)} />
          Read {formatCount(scan.scanned)} of {formatCount(scan.total)} letters. Counts are not final.
        </div>
      )}
      {scan === undefined && isStale && (
        <div class="muted">Some letters were removed. They stay listed until the next scan.</div>
      )}
    </>
  );
}

/** Claims that nothing exists only once every topic has been read. */
export function Nothing({
  status,
  title,
  children,
}: {
  status: IndexStatus;
  title: string;
  children: ComponentChildren;
}): VNode {
  if (status.problems.length > 0) return <Empty title="No letters to show">The list may be incomplete.</Empty>;
  if (!status.isComplete) return <Empty title="Reading dead letters…">Results appear as they are found.</Empty>;
  return <Empty title={title}>{children}</Empty>;
}

export function Search({ place, children }: { place: Place; children?: ComponentChildren }): VNode {
  const search = (form: FormData): void => navigate(href(place.path, filtersOf(Object.fromEntries(form) as Filters)));
  return (
    <SearchForm class="letters-search" values={Object.fromEntries(place.query)} onSearch={search}>
      {children}
      <Field label="Find letters">
        <input type="search" name="search" placeholder="Key, id or reason" />
      </Field>
      <button type="submit">Search</button>
    </SearchForm>
  );
}

export function Pager({ place, total }: { place: Place; total: number }): VNode | null {
  const current = rangeOf(place).offset / PAGE_SIZE + 1;
  // The total still grows during a scan.
  const last = Math.max(current, lastPageOf(total));
  if (current === 1 && last === 1) return null;
  const button = (label: string, wanted: number): VNode => {
    const page = Math.min(last, Math.max(1, wanted));
    // A disabled button would lose the keyboard focus.
    return (
      <button type="button" aria-disabled={page === current} onClick={() => navigate(hrefOfPage(place, page))}>
        {label}
      </button>
    );
  };
  return (
    <nav class="row letters-pager" aria-label="Pages">
      <span class="muted">
        Page {formatCount(current)} of {formatCount(last)}
      </span>
      {button('First', 1)}
      {button('Previous', current - 1)}
      {button('Next', current + 1)}
      {button('Last', last)}
    </nav>
  );
}
