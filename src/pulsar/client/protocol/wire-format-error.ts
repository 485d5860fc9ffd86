// An internal error for malformed input, which closes a connection or marks an entry as unreadable. It is a separate
// class so that a bug is never mistaken for bad input.

export class WireFormatError extends Error {
  override readonly name = 'WireFormatError';
}
