// The topics and constants that the workers and the campaign share.
import { performance } from 'node:perf_hooks';
import { topic } from 'pulsework';
import { z } from 'zod';

export const WORKERS = 3;
export const MAX_CONCURRENT_ORDERS = 20;
export const PACKING_MS = 2_000;
export const TICK_MS = 5_000;

export const Order = z.object({ n: z.int() });
const Shipment = z.object({ n: z.int(), isPaid: z.boolean(), reservedMs: z.number(), shippedMs: z.number() });
const Tick = z.object({ scheduledMs: z.number(), ranMs: z.number() });

export type Shipment = z.infer<typeof Shipment>;
export type Tick = z.infer<typeof Tick>;

export const orders = topic('orders', { payload: Order });
export const payments = topic('payments', { payload: Order });
export const receipts = topic('receipts', { payload: Order });
export const shipments = topic('shipments', { payload: Shipment });
export const ticks = topic('ticks', { payload: Tick });

/** A line on a worker's descriptor 3: it has worked on order `n`. */
export interface WorkReport {
  readonly kind: 'handler' | 'step';
  readonly n: number;
}

/** The time without the injected skew. */
export function trueTime(): number {
  return performance.timeOrigin + performance.now();
}
