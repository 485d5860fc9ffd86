// A claim check: keeps large payloads in a blob store, and publishes a reference in their place.
import { createHash } from 'node:crypto';
import type { Plugin } from 'pulsework';

/** For example an S3 bucket. Keep each blob for as long as its message or dead letter can exist. */
export interface BlobStore {
  put(key: string, bytes: Uint8Array): Promise<void>;
  get(key: string, signal: AbortSignal): Promise<Uint8Array>;
}

/** A `BlobStore` throws this if it cannot be reached, but not for a missing blob. */
export class BlobStoreDown extends Error {}

// The reference is the payload. A property would be wrong once a handler forwards it or an operator edits a dead letter.
const REFERENCE = /^\{"\$claimCheck":"([0-9a-f]{64})"\}$/;
const MAX_REFERENCE_BYTES = 100;

export function claimCheck(store: BlobStore, maxInlineBytes = 256 * 1024): Plugin {
  return {
    name: 'claim-check',
    async aroundPublish(request, next) {
      const { payload } = request.message;
      if (request.isWorkflowEvent === true || payload === null) return next(request);
      // A payload that looks like a reference is stored too, so that it cannot read another message's blob.
      if (payload.length <= maxInlineBytes && blobKeyOf(payload) === undefined) return next(request);
      // The key depends only on the content, so a repeated publish stores nothing new.
      const key = createHash('sha256').update(payload).digest('hex');
      await store.put(key, payload);
      const reference = Buffer.from(JSON.stringify({ $claimCheck: key }));
      return next({ ...request, message: { ...request.message, payload: reference } });
    },
    onReceive({ message, signal }) {
      const key = blobKeyOf(message.payload);
      return key === undefined ? undefined : store.get(key, signal);
    },
  };
}

function blobKeyOf(payload: Uint8Array | null): string | undefined {
  if (payload === null || payload.length > MAX_REFERENCE_BYTES) return undefined;
  return REFERENCE.exec(Buffer.from(payload).toString())?.[1];
}
