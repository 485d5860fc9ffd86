// Several hosts that stand for one service. A random host is asked first, and the next one when a host fails or is slow.
// The host that answered is asked first from then on.
import { TransportError, toError, type ErrorCode } from '../../../core/base/errors.js';
import type { Clock, Timer } from '../../../ports/clock.js';
import { formatHostPort, type HostPort } from './service-url.js';

/** Client-side errors, which another host cannot fix. */
const CLIENT_SIDE_ERROR_CODES: readonly ErrorCode[] = ['ALREADY_CLOSED', 'CREDENTIALS_UNAVAILABLE'];

/** How long a host may take before the next one is asked as well. */
const TRY_NEXT_HOST_AFTER_MS = 2_000;

export interface HostAttemptOptions {
  /** False for work that must not run on two hosts at once. @default true */
  readonly hedge?: boolean | undefined;
}

export class HostRotation {
  readonly #hosts: readonly HostPort[];
  readonly #clock: Clock;
  #firstHostIndex: number;

  /** @param hosts at least one. @param random a number in [0, 1). */
  constructor(hosts: readonly HostPort[], clock: Clock, random: () => number) {
    this.#hosts = hosts;
    this.#clock = clock;
    this.#firstHostIndex = Math.floor(random() * hosts.length) % hosts.length;
  }

  /**
   * The first successful result of `reach`. A host with a permanent error is skipped too: it may be the only misconfigured one.
   * While a slow host is awaited, hosts with a transient error are asked again.
   * @throws TransportError with each host's error once all have failed, `retriable` if one of the errors is.
   */
  async tryHosts<T>(reach: (host: HostPort) => Promise<T>, { hedge = true }: HostAttemptOptions = {}): Promise<T> {
    const queue = [...this.#hosts.slice(this.#firstHostIndex), ...this.#hosts.slice(0, this.#firstHostIndex)];
    const pending = new Map<HostPort, Promise<HostAttempt<T>>>();
    const failures = new Map<HostPort, TransportError>();
    let ended: HostAttempt<T> | undefined;
    while (failures.size < this.#hosts.length) {
      const [next] = queue;
      // A new host is asked at once, a failed one only after a wait.
      if (next !== undefined && (ended === undefined || !failures.has(next))) {
        queue.shift();
        pending.set(next, tryHost(next, reach));
      }
      ended = await this.#raceWithHedge([...pending.values()], hedge && queue.length > 0);
      if (ended === undefined) continue;
      if ('value' in ended) {
        this.#firstHostIndex = this.#hosts.indexOf(ended.host);
        return ended.value;
      }
      const { host, error } = ended;
      if (!(error instanceof TransportError) || CLIENT_SIDE_ERROR_CODES.includes(error.code)) throw error;
      pending.delete(host);
      failures.set(host, error);
      if (error.retriable) queue.push(host);
    }
    throw allHostsFailedError([...failures].map(([host, error]) => ({ host: formatHostPort(host), error })));
  }

  /** Undefined when it is time to ask another host. */
  #raceWithHedge<T>(attempts: readonly Promise<T>[], hedge: boolean): Promise<T | undefined> {
    if (!hedge) return Promise.race(attempts);
    let timer: Timer | undefined;
    const slow = new Promise<undefined>(
      (resolve) => (timer = this.#clock.setTimer(TRY_NEXT_HOST_AFTER_MS, () => resolve(undefined))),
    );
    return Promise.race([...attempts, slow]).finally(() => timer?.cancel());
  }
}

type HostAttempt<T> = { readonly host: HostPort } & ({ readonly value: T } | { readonly error: unknown });

function tryHost<T>(host: HostPort, reach: (host: HostPort) => Promise<T>): Promise<HostAttempt<T>> {
  return reach(host).then(
    (value) => ({ host, value }),
    (error: unknown) => ({ host, error }),
  );
}

function allHostsFailedError(failures: readonly { readonly host: string; readonly error: TransportError }[]): Error {
  const errors = failures.map(({ error }) => error);
  const primary = errors.find(({ retriable }) => retriable) ?? errors[0];
  if (primary === undefined || errors.length === 1) return toError(primary);
  const details = failures.map(({ host, error }) => `${host}: ${error.message}`).join('; ');
  const text = `none of the ${errors.length} hosts in the service URL can be used: ${details}`;
  return new TransportError(primary.code, text, { retriable: primary.retriable, cause: primary });
}
