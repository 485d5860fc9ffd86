// Message ids and workflow values are derived from these digests, so they must never change.
import { expect, it } from 'vitest';
import type { WorkflowRecord } from '../../../src/ports/workflow/workflow-store.js';
import { sha256 } from '../../../src/system/sha256.js';
import { replyRunNumberOf } from '../../../src/workflow/events/run-identity.js';

const DIGEST_OF_ABC = 'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad';

it('hashes a text and its concatenated parts to the same digest', () => {
  expect(sha256('abc')).toBe(DIGEST_OF_ABC);
  expect(sha256(['a', new TextEncoder().encode('bc')])).toBe(DIGEST_OF_ABC);
  expect(sha256('abc', 'base64url')).toBe(Buffer.from(DIGEST_OF_ABC, 'hex').toString('base64url'));
});

it('the run number in a reply address comes from the first four bytes of the digest of the seed', () => {
  expect(replyRunNumberOf({ seed: 'abc' } as WorkflowRecord)).toBe(2 ** 30 + (0xba7816bf % 2 ** 30));
});
