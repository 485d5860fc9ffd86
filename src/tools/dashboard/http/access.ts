// Decides which requests the dashboard accepts: the Host, Origin and token checks.
import { hash, timingSafeEqual } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import { isIP } from 'node:net';
import type { DashboardOptions } from '../dashboard-options.js';
import { HttpError } from '../route.js';

const HOST_HEADER_PATTERN = /^(?:\[([\da-f:.]+)\]|([\w.-]+))(?::\d+)?$/;
const PUBLIC_URL_ADVICE = 'set "publicUrl" (or --public-url) to the address that the browser uses';
const HOST_HEADER_ADVICE =
  'open it at its "publicUrl", and make the proxy pass on the Host header of the browser (nginx: proxy_set_header Host $host)';

export class AccessControl {
  /** The path of `publicUrl` without its last slash. A proxy may forward or remove it. */
  readonly publicPathPrefix: string;
  readonly #tokenHash: Buffer | undefined;
  readonly #publicOrigin: string | undefined;
  readonly #allowedHostNames: readonly (string | undefined)[];

  constructor(token: string | false, { publicUrl, host }: DashboardOptions) {
    const url = publicUrl === undefined ? undefined : new URL(publicUrl);
    this.publicPathPrefix = url?.pathname.replace(/\/$/, '') ?? '';
    this.#tokenHash = token === false ? undefined : digestOf(token);
    this.#publicOrigin = url?.origin;
    this.#allowedHostNames = ['localhost', host?.toLowerCase(), url?.hostname];
  }

  /** Stops DNS rebinding, which needs a host name. Any port is accepted, so that port forwards work. */
  checkHost({ host = '' }: IncomingHttpHeaders): void {
    const [, ipv6, name = ipv6 ?? ''] = HOST_HEADER_PATTERN.exec(host.toLowerCase()) ?? [];
    if (isIP(name) !== 0 || this.#allowedHostNames.includes(name)) return;
    const remedy =
      this.#publicOrigin === undefined
        ? `${PUBLIC_URL_ADVICE}, and make any proxy pass on the Host header`
        : HOST_HEADER_ADVICE;
    throw new HttpError(403, `the dashboard does not serve the host ${JSON.stringify(host)}; ${remedy}`);
  }

  /**
   * The token is not a cookie, because browsers send a cookie to every port of a host. It has its own header, which
   * leaves Authorization to proxies.
   */
  checkOriginAndToken(headers: IncomingHttpHeaders): void {
    const { origin, host = '', 'sec-fetch-site': site, 'x-pulsework-token': token = '' } = headers;
    const isOwnOrigin = origin === undefined || origin === this.#publicOrigin || origin === `http://${host}`;
    const remedy =
      this.#publicOrigin === undefined
        ? `behind a proxy, ${PUBLIC_URL_ADVICE}`
        : 'open the dashboard with the scheme, host and port of its "publicUrl"';
    if (!isOwnOrigin || site === 'cross-site' || site === 'same-site') {
      throw new HttpError(403, `the request came from another origin; ${remedy}`);
    }
    if (this.#tokenHash !== undefined && !timingSafeEqual(digestOf(String(token)), this.#tokenHash)) {
      throw new HttpError(401, 'the token is missing or wrong');
    }
  }
}

function digestOf(token: string): Buffer {
  return hash('sha256', token, 'buffer');
}
