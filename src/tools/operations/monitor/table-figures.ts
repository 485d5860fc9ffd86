// Combines the workers' copies of each table, and lists the problems that have not stopped a table yet.
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { isNearlyFull } from '../../../core/handler/table.js';
import { localName } from '../../../core/message/topic-name.js';
import type { TableHealth } from '../../../ports/runtime-view.js';
import type { AttentionItem, TableFigures, WorkerScope } from './types.js';

export function combineTables(copies: readonly TableHealth[]): TableFigures[] {
  return [...new Set(copies.map(({ topic }) => topic))].sort().map((topic) => {
    const own = copies.filter((copy) => copy.topic === topic);
    const highest = (name: Exclude<keyof TableHealth, 'topic' | 'state'>): number =>
      Math.max(...own.map((copy) => copy[name]));
    return {
      topic,
      workers: own.length,
      staleWorkers: own.filter(({ state }) => state !== 'current').length,
      keys: highest('keys'),
      invalidKeys: highest('invalidKeys'),
      bytes: highest('bytes'),
      maxBytes: highest('maxBytes'),
      lagMs: highest('lagMs'),
    };
  });
}

export function buildTableItems(
  { topic, invalidKeys, bytes, maxBytes }: TableFigures,
  scope: WorkerScope,
): AttentionItem[] {
  const items: AttentionItem[] = [];
  const warn = (id: string, title: string, cause: string): void =>
    void items.push({
      id: `table ${id} ${topic}`,
      level: 'warning',
      title: `${localName(topic)}: ${title}`,
      cause,
      scope,
    });
  if (invalidKeys > 0) {
    const cause = "Reading these keys throws. Publish a valid value or a tombstone for each key in the workers' logs.";
    warn('invalid', pluralizeCount(invalidKeys, 'invalid table value'), cause);
  }
  if (isNearlyFull(bytes, maxBytes)) {
    const title = `the table uses ${Math.round((100 * bytes) / maxBytes)}% of its memory limit`;
    warn('full', title, 'Its handlers pause at the limit. Raise "maxBytes", or delete keys.');
  }
  return items;
}
