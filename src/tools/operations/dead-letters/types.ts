// The options and results of dead letter operations.
import type { PointInTime } from '../../../core/base/temporal.js';
import type { MessageProperties } from '../../../core/message/properties.js';
import type { SchemaInfo } from '../../../core/message/schemas/schema-info.js';
import type { Transport } from '../../../ports/transport.js';
import type { PulseworkConfig } from '../config.js';

export interface DeadLettersOptions extends PulseworkConfig {
  /** `wire()` or `embedded()`. The caller closes it. */
  readonly transport: Transport;
}

/** The last letter of each topic or partition at some moment. Treat it as opaque JSON. */
export type DeadLetterSnapshot = Readonly<Record<string, string>>;

/** Selects letters. A letter must match every field that is set. */
export interface DeadLetterQuery {
  /** The dead letter topic or partition, as named on the broker. @default the dead letter topics of all handlers */
  readonly topic?: string | undefined;
  /** The subscription that retains the letters of `topic`. @default the handler's `deadLetterSubscription` */
  readonly subscription?: string | undefined;
  /** The ids that `list` returns. */
  readonly ids?: readonly string[] | undefined;
  /** `null` selects the letters that have no handler. */
  readonly handler?: string | null | undefined;
  /** Why the message was dead-lettered, such as `poison` or `undecodable`. */
  readonly cause?: string | undefined;
  /** The fingerprint of a group, or the `pulsework-fingerprint` property, which several groups may share. */
  readonly fingerprint?: string | undefined;
  /** Part of the id, key or reason, in any letter case. Covers the first 300 characters of the redacted text. */
  readonly search?: string | undefined;
  /** A binary key is written in base64. */
  readonly key?: string | undefined;
  /** Like `key`, but a letter may have any of these keys. */
  readonly keys?: readonly string[] | undefined;
  /** The earliest failure time, inclusive. */
  readonly since?: PointInTime | undefined;
  /** The latest failure time, exclusive. */
  readonly until?: PointInTime | undefined;
  /** Stops after this many letters. A purge also counts those that it skips. @default no limit */
  readonly limit?: number | undefined;
  /** Ignores letters that arrived after the dry run that returned this snapshot. @default the start of the call */
  readonly snapshot?: DeadLetterSnapshot | undefined;
  /** Cancels the call. */
  readonly signal?: AbortSignal | undefined;
  /** Called at most every 100 ms, and once at the end, even after an error. */
  readonly onProgress?: ((progress: DeadLetterProgress) => void) | undefined;
}

export interface PurgeOptions extends DeadLetterQuery {
  /** Required to purge without ids or a filter. @default false */
  readonly all?: boolean | undefined;
  /** Counts the letters without changing anything. @default false */
  readonly dryRun?: boolean | undefined;
}

/**
 * - `handler`: runs the handler in this process.
 * - `retry-topic`: publishes to the retry topic of the subscription that failed.
 * - `source`: publishes to the original topic, so every subscription receives the message again.
 */
export type RedriveRoute = 'handler' | 'retry-topic' | 'source';

export interface RedriveOptions extends Omit<PurgeOptions, 'all'> {
  /**
   * Without it, the requests of remote workflow steps are skipped.
   * @default `retry-topic` if the handler has one, otherwise `handler`
   */
  readonly via?: RedriveRoute | undefined;
  /**
   * Confirms that later messages of a letter's key may already have run. Without it, the letters of a handler with
   * `ordering` are skipped.
   * @default false
   */
  readonly allowReordering?: boolean | undefined;
  /** Letters per second. @default no limit */
  readonly ratePerSecond?: number | undefined;
  /** Attempts per letter on the `handler` route. @default the handler's own limit */
  readonly maxDeliveries?: number | undefined;
  /** Replaces the payload of the single letter in `ids`. Bytes are used unchanged. Other values are encoded. */
  readonly payload?: unknown;
}

export interface DeadLetterProgress {
  /** An estimate of the letters to scan. A producer batch counts as one. */
  readonly total: number;
  readonly scanned: number;
  /** Matching letters, without the skipped ones. */
  readonly selected: number;
  /** Letters that were redriven or purged. */
  readonly completed: number;
  /** Letters that failed again on the `handler` route. Each was replaced by a new dead letter. */
  readonly failed: number;
  /** Matching letters that cannot be redriven or purged. They stay in place. */
  readonly skipped: number;
}

export interface DeadLetterResult extends DeadLetterProgress {
  /** Whether `signal` aborted the operation. */
  readonly interrupted: boolean;
  /** The number of selected letters per route. Empty for a purge. */
  readonly routes: Readonly<Partial<Record<RedriveRoute, number>>>;
  /** The number of selected letters that need `allowReordering`. Undefined if there are none. */
  readonly reordered?: number | undefined;
  /** Up to 20 distinct reasons for skipping, each with the first affected letter. */
  readonly problems: readonly { readonly id: string; readonly reason: string }[];
  readonly snapshot: DeadLetterSnapshot;
  /**
   * In a dry run, the 20 most frequent reasons of the selected letters, redacted. A reason with `isExample` stands for
   * reasons that differ from it only in ids, addresses or numbers.
   */
  readonly reasons?: readonly { readonly reason: string; readonly count: number; readonly isExample: boolean }[];
}

export interface DeadLetterImportOptions {
  /** The bytes of an export, such as a file stream. */
  readonly input: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
  /** The subscription that retains the letters. @default the one in the export, or else the handler's */
  readonly subscription?: string | undefined;
  /** Checks and counts the letters without publishing. @default false */
  readonly dryRun?: boolean | undefined;
  /** Stops before the next letter. */
  readonly signal?: AbortSignal | undefined;
}

export interface DeadLetterImportResult {
  /** Letters that the broker confirmed, or that a dry run would publish. */
  readonly imported: number;
  /** Letters that are already in their topic. */
  readonly existing: number;
  /** Why the import stopped early. Repeating it publishes no letter twice. */
  readonly failure: { readonly error: Error; readonly line: number | undefined } | undefined;
}

export interface DeadLetter {
  readonly id: string;
  /** Full name of the dead letter topic. */
  readonly topic: string;
  readonly originTopic: string | undefined;
  readonly originId: string | undefined;
  readonly handler: string | undefined;
  /** The subscription that failed. */
  readonly subscription: string | undefined;
  /** `unknown` if another client wrote the letter. */
  readonly cause: string;
  /** Equal for failures of the same kind; `unknown` if another client wrote the letter. */
  readonly fingerprint: string;
  readonly reason: string | undefined;
  readonly stack: string | undefined;
  readonly attempts: number | undefined;
  readonly redrives: number;
  /** Epoch milliseconds. */
  readonly failedAtMs: number;
  /** The W3C trace id of the original message. */
  readonly traceId: string | undefined;
  readonly key: string | undefined;
  readonly orderingKey: Uint8Array | undefined;
  readonly eventTimeMs: number | undefined;
  readonly properties: MessageProperties;
  /** The decoded payload. Undefined if `payloadError` is set. */
  readonly payload: unknown;
  readonly payloadError: string | undefined;
  readonly bytes: Uint8Array | null;
  readonly schema: SchemaInfo | undefined;
}

/** The letters of one topic with the same handler, cause and fingerprint. */
export interface DeadLetterGroup extends Pick<DeadLetter, 'topic' | 'handler' | 'cause' | 'fingerprint' | 'reason'> {
  readonly count: number;
  readonly firstFailedAtMs: number;
  readonly lastFailedAtMs: number;
  /** The letter that `reason` comes from. */
  readonly exampleId: string;
}

export interface DeadLetterGroups {
  /** Largest first. At most 10,000. */
  readonly groups: readonly DeadLetterGroup[];
  /** Letters whose group did not fit. */
  readonly ungrouped: number;
}
