// The default key hash of the clients built on Pulsar's C++ library, such as `pulsar-client`.
const GOLDEN_RATIO_64 = 0x9e3779b97f4a7c15n;
const MIX_MULTIPLIER = BigInt.asUintN(64, GOLDEN_RATIO_64 * GOLDEN_RATIO_64);

/** Boost's 64-bit string hash (Boost 1.82 and later) of the UTF-8 bytes, cut to 31 bits. */
export function boostHash(text: string): number {
  const length = Buffer.byteLength(text);
  // The last word is padded with zeros, and is hashed even if it is empty.
  const words = Buffer.alloc(length - (length % 8) + 8);
  words.write(text);
  let offset = multiplyAndFold(GOLDEN_RATIO_64);
  let hash = offset ^ BigInt(length);
  for (let at = 0; at < words.length; at += 8) {
    offset += GOLDEN_RATIO_64;
    hash ^= multiplyAndFold(words.readBigUInt64LE(at) + offset);
  }
  return Number(multiplyAndFold(hash + offset) & 0x7fffffffn);
}

/** Multiplies to 128 bits and combines the halves. */
function multiplyAndFold(value: bigint): bigint {
  const product = BigInt.asUintN(64, value) * MIX_MULTIPLIER;
  return BigInt.asUintN(64, product) ^ (product >> 64n);
}
