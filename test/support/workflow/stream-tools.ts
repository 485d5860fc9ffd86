// Reads workflow streams as the guide does.
import type { StreamEvent } from 'pulsework/workflow';

/** Reads to the end, or stops after `count` events. Stopping does not close the iterator. */
export async function readEvents<T>(events: AsyncIterator<StreamEvent<T>>, count = Infinity) {
  const read: StreamEvent<T>[] = [];
  while (read.length < count) {
    const next = await events.next();
    if (next.done === true) break;
    read.push(next.value);
  }
  return read;
}

/** The chunks that are left after the resets. */
export function shownChunks<T>(events: readonly StreamEvent<T>[]): T[] {
  let chunks: { source: string; value: T }[] = [];
  for (const event of events) {
    if (event.kind === 'chunk') chunks.push(event);
    else chunks = chunks.filter(({ source }) => source !== event.source);
  }
  return chunks.map(({ value }) => value);
}

export const valuesAndResets = <T>(events: readonly StreamEvent<T>[]) =>
  events.map((event) => (event.kind === 'chunk' ? event.value : 'reset'));
