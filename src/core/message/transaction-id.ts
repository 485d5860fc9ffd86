// Transaction ids and their string formats.

/** A transaction id: two 64-bit integers, as in Pulsar's protocol. */
export interface TransactionId {
  /** The coordinator id. */
  readonly mostBits: bigint;
  /** The coordinator's sequence number. */
  readonly leastBits: bigint;
}

/** `<most>_<least>`, unsigned, as used in records and by participants. Equal ids have equal keys. */
export function transactionKey({ mostBits, leastBits }: TransactionId): string {
  return `${BigInt.asUintN(64, mostBits)}_${BigInt.asUintN(64, leastBits)}`;
}

/** `(most,least)`, unsigned, as Pulsar writes it in messages. */
export function formatTransactionId({ mostBits, leastBits }: TransactionId): string {
  return `(${BigInt.asUintN(64, mostBits)},${BigInt.asUintN(64, leastBits)})`;
}
