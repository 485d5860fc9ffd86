// How a client connects to a secured proxy. Plain data, so that it can be passed to another process.
import { tokenAuthentication, type WireOptions } from 'pulsework/wire';

export interface ProxyAccess {
  readonly serviceUrl: string;
  readonly token: string;
  readonly ca: string | undefined;
}

export function wireOptionsFor({ serviceUrl, token, ca }: ProxyAccess): WireOptions {
  return { serviceUrl, authentication: tokenAuthentication(token), tls: ca === undefined ? undefined : { ca } };
}
