// Producer metadata for one chunk of a large message.

export interface ChunkOrigin {
  /** Identifies the message among those of its producer. All its chunks share this value. */
  readonly uuid: string;
  /** Zero-based chunk index. */
  readonly index: number;
  /** Number of chunks in the message, at least 2. */
  readonly count: number;
  readonly totalBytes: number;
}
