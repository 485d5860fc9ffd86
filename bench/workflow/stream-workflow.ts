// The workflow of the stream benchmark. Each chunk carries the time at which it was due.
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { defineWorkflow } from '../../src/workflow.js';

const CHUNK_INTERVAL_MS = 20;

export interface StreamLoad {
  readonly ids: readonly string[];
  readonly chunks: number;
}

export interface ReaderResult {
  readonly delaysMs: readonly number[];
  readonly cpuMs: number;
}

/** The system's monotonic clock, which all processes share. */
export function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

export function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

export const streaming = defineWorkflow({
  name: 'streaming',
  version: 1,
  input: z.number(),
  streams: { tokens: z.object({ index: z.number(), dueMs: z.number(), text: z.string() }) },
  run: (flow, chunks) =>
    flow.step('generate', async (step) => {
      const startedMs = monotonicMs();
      for (let index = 0; index < chunks; index++) {
        // The delay counts from when the chunk was due, so a worker that falls behind cannot hide it.
        const dueMs = startedMs + index * CHUNK_INTERVAL_MS;
        if (dueMs > monotonicMs()) await sleep(Math.ceil(dueMs - monotonicMs()));
        await step.write('tokens', { index, dueMs, text: 'token ' });
      }
    }),
});
