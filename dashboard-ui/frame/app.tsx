// The frame around every page: sign-in, navigation and the connection status.
import './app.css';
import type { VNode } from 'preact';
import { useErrorBoundary, useLayoutEffect, useMemo, useRef } from 'preact/hooks';
import type { Session } from '../../src/tools/dashboard/routes/session.js';
import { Toasts } from './actions.js';
import { messageOf } from './api.js';
import { Badge, Loaded, Notice, PageHeader } from './layout.js';
import { address, matchPath, parseAddress, type Page } from './router.js';
import { SessionContext, useSession } from './session.js';
import { SignIn } from './sign-in.js';
import { useStore } from './store.js';
import { saveToken, token } from './token.js';
import { usePoll } from './use-poll.js';

interface AppProps {
  readonly pages: readonly Page[];
}

const SECTIONS = [
  ['/', 'Overview'],
  ['/workers', 'Workers'],
  ['/dead-letters', 'Dead letters'],
  ['/workflows', 'Workflows'],
  ['/schedules', 'Schedules'],
  ['/messages', 'Messages'],
] as const;

const CONNECTION_BADGES = {
  connected: <Badge tone="good">Live</Badge>,
  connecting: <Badge tone="neutral">Connecting</Badge>,
  unreachable: <Badge tone="bad">Broker unreachable</Badge>,
  offline: <Badge tone="bad">Offline</Badge>,
};

/** A change of token discards everything that was loaded with the old one. */
export function App({ pages }: AppProps): VNode {
  return <Authenticated key={useStore(token)} pages={pages} />;
}

function Authenticated({ pages }: AppProps): VNode {
  const poll = usePoll<Session>('session', {}, ({ broker }) => (broker === 'connected' ? 5_000 : 1_000));
  if (poll.error?.status === 401) {
    return (
      <main class="entrance">
        <SignIn />
      </main>
    );
  }
  if (poll.data === undefined) {
    return (
      <main class="entrance">
        <Loaded poll={poll}>{() => null}</Loaded>
      </main>
    );
  }
  return (
    <SessionContext.Provider value={{ ...poll.data, skewMs: poll.data.nowMs - (poll.updatedMs ?? Date.now()) }}>
      <Frame pages={pages} online={poll.error === undefined} />
    </SessionContext.Provider>
  );
}

function Frame({ pages, online }: AppProps & { readonly online: boolean }): VNode {
  const { readOnly, standalone, namespace, host, processId, version, broker } = useSession();
  const hash = useStore(address);
  const { path, query } = useMemo(() => parseAddress(hash), [hash]);
  const section = SECTIONS.findLast(([prefix]) => path.startsWith(prefix))?.[0];
  const main = useRef<HTMLElement>(null);
  const previousPath = useRef(path);
  useLayoutEffect(() => {
    if (previousPath.current === path) return;
    previousPath.current = path;
    main.current?.focus();
    scrollTo(0, 0);
  }, [path]);
  return (
    <>
      <header class="top-bar">
        <button type="button" class="skip" onClick={() => main.current?.focus()}>
          Go to content
        </button>
        <a class="brand" href="#/">
          <img src="icon.svg" alt="" width="26" height="26" />
          Pulsework
        </a>
        <nav aria-label="Main">
          {SECTIONS.map(([to, label]) => (
            <a href={`#${to}`} aria-current={to === section ? 'page' : undefined}>
              {label}
            </a>
          ))}
        </nav>
        <div class="row">
          <span class="namespace muted mono" title="Namespace">
            {namespace}
          </span>
          {readOnly && <Badge tone="info">Read-only</Badge>}
          {CONNECTION_BADGES[online ? broker : 'offline']}
        </div>
      </header>
      <main ref={main} class="page stack" tabIndex={-1}>
        <CurrentPage key={path} pages={pages} path={path} query={query} />
      </main>
      <footer class="page-footer row">
        <span>
          Pulsework {version} · {standalone ? 'standalone dashboard' : 'worker'} on {host}, process {processId}
        </span>
        <a href="licenses.txt">Licences</a>
        {token.value !== '' && (
          <button type="button" class="link" onClick={() => saveToken('')}>
            Sign out
          </button>
        )}
      </footer>
      <Toasts />
    </>
  );
}

function CurrentPage({ pages, path, query }: AppProps & ReturnType<typeof parseAddress>): VNode {
  const error: unknown = useErrorBoundary((thrown) => reportError(thrown))[0];
  if (error !== undefined) {
    return (
      <Notice tone="bad" title="This view failed. Reload the page.">
        {messageOf(error)}
      </Notice>
    );
  }
  for (const page of pages) {
    const params = matchPath(page.path, path);
    if (params !== undefined) return <page.component params={params} query={query} />;
  }
  return <PageHeader title="Page not found" subtitle="Check the address, or choose a view above." />;
}
