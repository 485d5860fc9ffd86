// Gives components the facts about the server that they are signed in to.
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import type { Session } from '../../src/dashboard/routes/session.js';

export const SessionContext = createContext<Session | undefined>(undefined);

export function useSession(): Session {
  const session = useContext(SessionContext);
  if (session === undefined) throw new Error('useSession() was called before signing in');
  return session;
}
