// Counts the bytes of JSON that workers and clients read from a workflow store, and that they hold.
import { LRUCache } from 'lru-cache';
import type { WorkflowStore } from 'pulsework/workflow';
import { vi } from 'vitest';
import { storeWith } from './store-with.js';

const sizeOf = (value: unknown) => JSON.stringify([value]).length;

export function meterBytes(inner: WorkflowStore) {
  const bytes = { read: 0, largestCall: 0, cached: 0 };
  const sets = vi.spyOn(LRUCache.prototype, 'set');
  const caches = new Set<LRUCache<string, object>>();
  const methods = [
    'acquire',
    'read',
    'inbox',
    'get',
    'list',
    'readStream',
    'takeOutgoing',
    'write',
    'restore',
  ] as const;
  const metered =
    (name: (typeof methods)[number]) =>
    async (...args: unknown[]) => {
      const answer: unknown = await Reflect.apply(inner[name], inner, args);
      const size = sizeOf(answer);
      bytes.read += size;
      bytes.largestCall = Math.max(bytes.largestCall, size + sizeOf(args));
      for (const cache of sets.mock.contexts) caches.add(cache as LRUCache<string, object>);
      sets.mockClear();
      for (const cache of caches) bytes.cached = Math.max(bytes.cached, cache.calculatedSize);
      return answer;
    };
  return {
    store: storeWith(inner, Object.fromEntries(methods.map((name) => [name, metered(name)]))),
    /** `held` adds the largest store call to the fullest cache of executions, journals, inboxes or chunks. */
    stop() {
      sets.mockRestore();
      return { read: bytes.read, held: bytes.largestCall + bytes.cached };
    },
  };
}
