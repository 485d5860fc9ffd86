// The properties that describe a raw entry which the client could not read.

/** JSON of the entry's Pulsar metadata: compression, batch size, encryption keys and chunk fields. */
export const ENTRY_METADATA_PROPERTY = 'pulsework-entry';
/** JSON list of `[chunk number, bytes]` for the chunks that the payload consists of. */
export const CHUNK_SIZES_PROPERTY = 'pulsework-chunks';
