// Reads the official client's log. It is the only place where the client says why a connection failed, that the broker
// rejected a reconnect, or that it discarded an entry.
import type { Clock } from '../../ports/clock.js';
import type { LogLineLevel, Logger } from '../../ports/logger.js';
import { mayBeSecret } from '../../system/secret-paths.js';
import type { OfficialModule } from './official-client.js';

/** Indexed by the client's LogLevel. */
export const LOG_LEVELS: readonly LogLineLevel[] = ['debug', 'info', 'warn', 'error'];

/** The client's longest pause between connection attempts. An older line belongs to an earlier outage. */
const MAX_LAST_WARNING_AGE_MS = 60_000;

const CONNECT_FAILURE =
  /(?:Handshake failed|Failed to establish connection|Connection .*was not established|Resolve error|load_verify_file)\b.*/;

/** libpulsar 4.1 warns whenever a producer's send timer ends. The count is that of the messages that have timed out. */
const SEND_TIMEOUT_OF_NO_MESSAGE = /Send timeout\b.*\bpending messages: 0\b/;

/**
 * The addon has one log handler for the whole process, so all transports receive all lines. The key is its `MessageId`
 * class, because one addon can appear as several module objects, such as a namespace and its default export.
 */
const clientLogsByAddon = new WeakMap<OfficialModule['MessageId'], Set<ClientLog>>();

const misplacedSecrets = new Set<string>();

/** The client logs a path that it cannot open. Call this with each path before the client receives it. */
export function hideIfSecret<Path extends string | undefined>(path: Path): Path {
  if (path !== undefined && mayBeSecret(path)) misplacedSecrets.add(path);
  return path;
}

function withoutSecrets(line: string): string {
  return [...misplacedSecrets].reduce((text, secret) => text.replaceAll(secret, '[redacted]'), line);
}

interface LogLineListener {
  readonly linePrefix: string;
  readonly onLine: (line: string) => void;
}

export class ClientLog {
  readonly #logger: Logger;
  readonly #minLevel: number;
  readonly #clock: Clock;
  readonly #lineListeners = new Set<LogLineListener>();
  #module: OfficialModule | undefined;
  #lastWarningOrError: { readonly line: string; readonly atMs: number } | undefined;

  /** @param logger must not throw: an exception in the log handler ends the process. */
  constructor(logger: Logger, minLevel: LogLineLevel, clock: Clock) {
    this.#logger = logger;
    this.#minLevel = LOG_LEVELS.indexOf(minLevel);
    this.#clock = clock;
  }

  /** False for a client that the user supplied, whose log handler is left in place. */
  get isLogHandlerInstalled(): boolean {
    return this.#module !== undefined;
  }

  /** The latest warning or error, if it is recent. */
  get recentWarningOrError(): string | undefined {
    const last = this.#lastWarningOrError;
    return last !== undefined && this.#clock.elapsedMs() - last.atMs <= MAX_LAST_WARNING_AGE_MS ? last.line : undefined;
  }

  start(module: OfficialModule): void {
    const logs = clientLogsByAddon.get(module.MessageId) ?? new Set();
    if (!clientLogsByAddon.has(module.MessageId)) {
      clientLogsByAddon.set(module.MessageId, logs);
      module.Client.setLogHandler((level, file, line, message) => {
        for (const log of logs) log.#onLogLine(level, withoutSecrets(message), `${file}:${line}`);
      });
    }
    logs.add(this);
    this.#module = module;
  }

  stop(): void {
    if (this.#module !== undefined) clientLogsByAddon.get(this.#module.MessageId)?.delete(this);
  }

  /** Calls `onLine` with each warning or error that starts with `prefix`, until the returned function is called. */
  addLineListener(prefix: string, onLine: (line: string) => void): () => void {
    const watcher: LogLineListener = { linePrefix: prefix, onLine };
    this.#lineListeners.add(watcher);
    return () => void this.#lineListeners.delete(watcher);
  }

  #onLogLine(level: number, line: string, at: string): void {
    // A role with grants on single topics cannot list its namespace, and its handlers work without that.
    if (/topicsOfNamespace/i.test(line)) return;
    if (SEND_TIMEOUT_OF_NO_MESSAGE.test(line)) return;
    const name = LOG_LEVELS[level] ?? 'info';
    if (level >= this.#minLevel && this.#logger.isEnabled?.(name) !== false) {
      this.#logger[name](`pulsar-client: ${line}`, { at });
    }
    if (name !== 'warn' && name !== 'error') return;
    this.#lastWarningOrError = { line, atMs: this.#clock.elapsedMs() };
    for (const { linePrefix, onLine } of this.#lineListeners) if (line.startsWith(linePrefix)) onLine(line);
  }
}

/** The broker's answer, if the line reports a rejected reconnect, in the form of the client's own errors. */
export function parseRejectedReconnect(line: string): Error | undefined {
  const text = /Failed to reconnect (?:consumer|producer): \w+/.exec(line)?.[0];
  return text === undefined ? undefined : new Error(text);
}

/**
 * The reason, if the line reports that a connection failed before the broker could answer. A line that names another
 * service is ignored. An open socket's lines name only resolved addresses, so those can still come from another transport.
 */
export function parseConnectFailure(line: string, serviceUrl = ''): string | undefined {
  const [, host, port] = /^\[<none> -> \S+:\/\/(\S+):(\d+)\]/.exec(line) ?? [];
  const isOwnAddress = serviceUrl.split(/[/,]/).some((address) => address === host || address === `${host}:${port}`);
  if (host !== undefined && !isOwnAddress) return undefined;
  return CONNECT_FAILURE.exec(line)?.[0];
}

/** `ledger:entry`, if the line reports that the client acknowledged a corrupt entry instead of delivering it. */
export function parseDiscardedEntry(line: string): string | undefined {
  return /Discarding corrupted message at (\d+:\d+)/.exec(line)?.[1];
}
