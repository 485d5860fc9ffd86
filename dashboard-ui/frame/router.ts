// Page URLs. They are in the fragment, so they work under any path prefix.
import type { ComponentType } from 'preact';
import { Store } from './store.js';

export interface PageProps {
  readonly params: Readonly<Record<string, string>>;
  readonly query: URLSearchParams;
}

export interface Page {
  /** Such as `/handlers/:name`. */
  readonly path: string;
  readonly component: ComponentType<PageProps>;
}

/** Undefined and null values are left out. */
export type Query = Readonly<Record<string, string | number | boolean | null | undefined>> | URLSearchParams;

export const address = new Store(location.hash);
addEventListener('hashchange', () => address.set(location.hash));

export function withQuery(path: string, query: Query = {}): string {
  const search = new URLSearchParams();
  for (const [name, value] of query instanceof URLSearchParams ? query : Object.entries(query)) {
    if (value !== undefined && value !== null) search.append(name, String(value));
  }
  return search.toString() === '' ? path : `${path}?${search.toString()}`;
}

export function href(segments: readonly string[], query?: Query): string {
  // encodeURIComponent throws on a lone surrogate.
  const encoded = segments.map((segment) => encodeURIComponent(segment.replace(/\p{Cs}/gu, '\ufffd')));
  return withQuery(`#/${encoded.join('/')}`, query);
}

export function navigate(to: string, { replace = false }: { readonly replace?: boolean } = {}): void {
  if (replace) history.replaceState(null, '', to);
  else location.hash = to;
  address.set(location.hash);
}

export function parseAddress(hash: string): { readonly path: string; readonly query: URLSearchParams } {
  const [path, query] = hash.slice(1).split(/\?(.*)/);
  return { path: path || '/', query: new URLSearchParams(query) };
}

/** The path's parameters, or undefined if it does not match. */
export function matchPath(pattern: string, path: string): PageProps['params'] | undefined {
  const match = new RegExp(`^${pattern.replace(/:(\w+)/g, '(?<$1>[^/]*)')}$`).exec(path);
  if (match === null) return undefined;
  try {
    return Object.fromEntries(
      Object.entries(match.groups ?? {}).map(([name, text]) => [name, decodeURIComponent(text)]),
    );
  } catch {
    return undefined;
  }
}
