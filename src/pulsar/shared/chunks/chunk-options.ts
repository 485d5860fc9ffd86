// Publisher chunking options, shared by all transports that support chunking.
import type { OptionChecker } from '../../../core/base/options.js';
import { isNonPersistentTopic } from '../../../core/message/topic-name.js';

export interface ChunkingOptions {
  readonly chunking?: boolean | undefined;
  readonly maxChunkBytes?: number | undefined;
}

/** Smaller chunks would be mostly metadata. */
const MIN_CHUNK_BYTES = 1_024;

/** @param topic short or full name. */
export function checkChunking(topic: string, options: ChunkingOptions, check: OptionChecker): void {
  const { chunking, maxChunkBytes } = options;
  check.boolean('chunking', chunking);
  check.positiveInteger('maxChunkBytes', maxChunkBytes);
  if (maxChunkBytes !== undefined && maxChunkBytes < MIN_CHUNK_BYTES) {
    check.problem(`"maxChunkBytes" must be at least ${MIN_CHUNK_BYTES}, got ${maxChunkBytes}`);
  }
  if (maxChunkBytes !== undefined && chunking !== true) check.problem('"maxChunkBytes" needs "chunking: true"');
  if (chunking === true && isNonPersistentTopic(topic)) {
    check.problem('"chunking" needs a persistent topic, because a non-persistent topic can drop chunks');
  }
}

/** `Infinity` for as much as fits; undefined without chunking. */
export function resolveMaxChunkBytes({ chunking, maxChunkBytes = Infinity }: ChunkingOptions): number | undefined {
  return chunking === true ? maxChunkBytes : undefined;
}
