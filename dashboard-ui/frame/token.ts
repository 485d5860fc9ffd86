// Keeps the access token in local storage, which the tabs of one origin share.
import { Store } from './store.js';

/** A proxy may serve several dashboards from one origin. */
const KEY = `pulsework-token:${location.pathname}`;

export const token = new Store('');

export function saveToken(value: string): void {
  withStorage(() => (value === '' ? localStorage.removeItem(KEY) : localStorage.setItem(KEY, value)));
  token.set(value);
}

/** The token in a sign-in link, or undefined if the text is not such a link. */
export function tokenInLink(link: string): string | undefined {
  return new URLSearchParams(/#(token=.*)/.exec(link)?.[1]?.replaceAll('+', '%2B')).get('token') ?? undefined;
}

export function watchToken(): void {
  const readStorage = (): void => withStorage(() => token.set(localStorage.getItem(KEY) ?? ''));
  readStorage();
  addEventListener('storage', readStorage);
}

function withStorage(use: () => void): void {
  try {
    use();
  } catch {
    // The browser blocks storage, so the token lasts until the page reloads.
  }
}
