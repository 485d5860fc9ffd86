// The application of the `two-clients` campaign: a table, a handler and a broadcast, all on one partitioned topic.
import { defineHandler, success, table, topic } from 'pulsework';

export const changes = topic<number>('prices');
export const receipts = topic<number>('receipts');

/** What the worker prints after its shutdown. */
export interface WorkerResult {
  readonly isDrained: boolean;
  readonly table: Readonly<Record<string, number>>;
  /** The values that the broadcast received, in order. */
  readonly heard: readonly number[];
}

export function createApplication(namespace: string, onHeard: (value: number) => void = () => undefined) {
  const prices = table(changes);
  const follow = defineHandler({
    name: 'follow',
    subscription: 'follow',
    source: changes,
    tables: [prices],
    handle: ({ payload }) => success(receipts.message(payload)),
  });
  const listen = defineHandler({
    name: 'listen',
    subscription: 'listen',
    source: changes,
    type: 'broadcast',
    tables: [prices],
    handle: ({ payload }) => {
      onHeard(payload);
      return success();
    },
  });
  return { prices, config: { namespace, status: true, handlers: [follow, listen] } };
}
