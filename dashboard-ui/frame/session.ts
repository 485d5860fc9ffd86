// Gives components the facts about the server that they are signed in to.
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { Session } from '../../src/tools/dashboard/routes/session.js';

interface BrowserSession extends Session {
  /** How far the server's clock is ahead of the browser's. */
  readonly skewMs: number;
}

export const SessionContext = createContext<BrowserSession | undefined>(undefined);

export function useSession(): BrowserSession {
  const session = useContext(SessionContext);
  if (session === undefined) throw new Error('useSession() was called before signing in');
  return session;
}
