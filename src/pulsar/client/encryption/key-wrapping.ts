// Wraps a data key for one recipient as the Java client does: RSA-OAEP with SHA-1, or Bouncy Castle's default ECIES.
import {
  createECDH,
  createHash,
  createHmac,
  privateDecrypt,
  publicEncrypt,
  timingSafeEqual,
  type ECDH,
  type KeyObject,
} from 'node:crypto';

const MAC_KEY_BYTES = 16;
const SHA1_BYTES = 20;
const UNCOMPRESSED_POINT = Buffer.of(4);

export function wrapKey(dataKey: Buffer, publicKey: KeyObject): Buffer {
  if (publicKey.asymmetricKeyType === 'rsa') return publicEncrypt({ key: publicKey, oaepHash: 'sha1' }, dataKey);
  const { x = '', y = '' } = publicKey.export({ format: 'jwk' });
  const recipient = Buffer.concat([UNCOMPRESSED_POINT, Buffer.from(x, 'base64url'), Buffer.from(y, 'base64url')]);
  const exchange = createKeyExchange(publicKey);
  const point = exchange.generateKeys();
  const { macKey, masked } = maskWithDerivedKey(dataKey, point, exchange.computeSecret(recipient));
  return Buffer.concat([point, masked, computeMacTag(masked, macKey)]);
}

/** @throws if the data key was wrapped for another key. */
export function unwrapKey(wrapped: Uint8Array, privateKey: KeyObject): Buffer {
  if (privateKey.asymmetricKeyType === 'rsa') return privateDecrypt({ key: privateKey, oaepHash: 'sha1' }, wrapped);
  const exchange = createKeyExchange(privateKey);
  exchange.setPrivateKey(privateKey.export({ format: 'jwk' }).d ?? '', 'base64url');
  const point = wrapped.subarray(0, exchange.getPublicKey().length);
  const body = wrapped.subarray(point.length, -SHA1_BYTES);
  const { macKey, masked } = maskWithDerivedKey(body, point, exchange.computeSecret(point));
  if (!timingSafeEqual(computeMacTag(body, macKey), wrapped.subarray(-SHA1_BYTES))) {
    throw new Error('the key does not match');
  }
  return masked;
}

function createKeyExchange(key: KeyObject): ECDH {
  return createECDH(key.asymmetricKeyDetails?.namedCurve ?? '');
}

/** KDF2 with SHA-1 yields the MAC key, followed by the bytes that `data` is XORed with. */
function maskWithDerivedKey(data: Uint8Array, point: Uint8Array, secret: Buffer): { macKey: Buffer; masked: Buffer } {
  const blocks = Array.from({ length: Math.ceil((MAC_KEY_BYTES + data.length) / SHA1_BYTES) }, (_, index) => {
    const counter = Buffer.alloc(4);
    counter.writeUInt32BE(index + 1);
    return createHash('sha1').update(point).update(secret).update(counter).digest();
  });
  const stream = Buffer.concat(blocks);
  const masked = Buffer.from(data.map((byte, at) => byte ^ stream.readUInt8(MAC_KEY_BYTES + at)));
  return { macKey: stream.subarray(0, MAC_KEY_BYTES), masked };
}

/** The eight zero bytes are the length of the empty encoding parameter. */
function computeMacTag(body: Uint8Array, macKey: Buffer): Buffer {
  return createHmac('sha1', macKey).update(body).update(Buffer.alloc(8)).digest();
}
