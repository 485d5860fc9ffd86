// Keeps a response up to date while the tab is visible.
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { ApiError, changes, get, messageOf } from './api.js';
import { withQuery, type Query } from './router.js';

export interface Poll<T> {
  /** The last successful response. It stays after an error. */
  readonly data: T | undefined;
  readonly error: ApiError | undefined;
  /** When `data` arrived. */
  readonly updatedMs: number | undefined;
  /** Whether the current request is taking unusually long. */
  readonly slow: boolean;
  readonly refresh: () => void;
}

type State<T> = Omit<Poll<T>, 'refresh'> & { readonly url: string | undefined };

const INTERVAL_MS = 2_000;
const SLOW_MS = 8_000;
const LOADING: State<never> = { url: undefined, data: undefined, error: undefined, updatedMs: undefined, slow: false };

/**
 * Also reloads after each change from this tab.
 * @param path undefined to load nothing.
 * @param intervalMs the pause after each response, or Infinity to load once.
 */
export function usePoll<T>(
  path: string | undefined,
  query?: Query,
  intervalMs: number | ((data: T, tookMs: number) => number) = INTERVAL_MS,
): Poll<T> {
  const url = path === undefined ? undefined : withQuery(path, query);
  const [state, setState] = useState<State<T>>(LOADING);
  const [round, setRound] = useState(0);
  const interval = useRef(intervalMs);
  interval.current = intervalMs;
  const refresh = (): void => setRound((previous) => previous + 1);

  useLayoutEffect(() => changes.watch(refresh), []);
  useLayoutEffect(() => {
    if (url === undefined) return undefined;
    const stop = new AbortController();
    const update = (next: Partial<State<T>>): void => {
      if (!stop.signal.aborted) {
        setState((previous) => ({ ...(previous.url === url ? previous : LOADING), ...next, url }));
      }
    };
    void repeat(stop.signal, async () => {
      const timer = setTimeout(() => update({ slow: true }), SLOW_MS);
      const startedMs = performance.now();
      try {
        const data = await get<T>(url, undefined, stop.signal);
        update({ data, error: undefined, updatedMs: Date.now(), slow: false });
        const tookMs = performance.now() - startedMs;
        return typeof interval.current === 'number' ? interval.current : interval.current(data, tookMs);
      } catch (error) {
        update({ error: error instanceof ApiError ? error : new ApiError(0, messageOf(error)), slow: false });
        return interval.current === Infinity ? Infinity : INTERVAL_MS;
      } finally {
        clearTimeout(timer);
      }
    });
    return () => stop.abort();
  }, [url, round]);

  return { ...(state.url === url ? state : LOADING), refresh };
}

/** @param load returns the pause before its next call. */
async function repeat(signal: AbortSignal, load: () => Promise<number>): Promise<void> {
  while (!signal.aborted) {
    const pauseMs = await load();
    if (pauseMs === Infinity) return;
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
    if (document.hidden) {
      await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true, signal }));
    }
  }
}
