// The stored form of chunks and resets. All streams of a workflow share one sequence of batches.
import type { StreamBatch, WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import type { WorkflowOptions } from '../define/definition.js';
import { toStoredValue } from '../define/plain-value.js';
import { WorkflowError } from '../define/workflow-errors.js';
import { formatValidationIssues } from '../../handlers/base/payload.js';
import { jsonBytesOf } from './event-limits.js';
import { startIdOf } from './run-identity.js';

const MAX_CHUNK_BYTES = 256 * 1_024;
/** With the limit of a chunk, this bounds a page of batches. */
const FULL_BATCH_BYTES = 64 * 1_024;

export interface StreamItem {
  readonly stream: string;
  readonly source: string;
  /** Withdraws the earlier chunks of the source. */
  readonly isReset?: true | undefined;
  /** The attempt of the step that such a reset begins. */
  readonly attempt?: number | undefined;
  readonly value?: unknown;
}

export type StoredChunk = Pick<StreamItem, 'stream' | 'value'>;

/** @param step the `at` of the writing step, or undefined for the workflow code */
export function sourceOf(run: number, step: number | undefined): string {
  return `${run}/${step ?? 'workflow'}`;
}

export function undeclaredStreamProblem(stream: unknown, declared: readonly string[]): string {
  return `the workflow does not declare the stream ${JSON.stringify(stream)}; declared streams: ${declared.join(', ') || 'none'}`;
}

/**
 * Returns the stored form of the schema's output, so that a later schema cannot change or reject the chunk.
 * @throws WorkflowError WORKFLOW_VALUE_INVALID
 */
export function toStoredChunk({ streams = {} }: WorkflowOptions, stream: string, chunk: unknown): unknown {
  const schema = Object.hasOwn(streams, stream) ? streams[stream] : undefined;
  if (schema === undefined) throw invalidChunkError(undeclaredStreamProblem(stream, Object.keys(streams)));
  const what = `a chunk of stream ${JSON.stringify(stream)}`;
  const result = schema['~standard'].validate(chunk);
  if ('then' in result) {
    result.then(undefined, () => undefined);
    throw invalidChunkError(`${what} cannot be checked: its schema is asynchronous or threw; use a synchronous schema`);
  }
  if (result.issues !== undefined) {
    throw invalidChunkError(`${what} does not match the schema: ${formatValidationIssues(result.issues)}`);
  }
  const value = toStoredValue(result.value, what);
  if (jsonBytesOf(value) <= MAX_CHUNK_BYTES) return value;
  throw invalidChunkError(`${what} is larger than 256 KiB; split it, or write a reference to the data`);
}

function invalidChunkError(message: string): WorkflowError {
  return new WorkflowError('WORKFLOW_VALUE_INVALID', message);
}

/** @param id random, and shared by the batches of one write */
export function toStreamBatches(
  items: readonly StreamItem[],
  record: WorkflowRecord,
  id: string,
  atMs: number,
): StreamBatch[] {
  const groups: StreamItem[][] = [];
  let bytes = Infinity;
  for (const item of items) {
    if (bytes >= FULL_BATCH_BYTES) {
      groups.push([]);
      bytes = 0;
    }
    groups.at(-1)?.push(item);
    bytes += jsonBytesOf(item);
  }
  return groups.map((group) => ({ id, start: startIdOf(record), run: record.run, atMs, items: group }));
}

/** @throws PulseworkError STORE_FORMAT_UNKNOWN if the codec cannot decode the batch */
export function itemsOf(batch: StreamBatch): readonly StreamItem[] {
  return batch.items as readonly StreamItem[];
}
