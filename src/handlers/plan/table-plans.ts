// Validates the tables of a handler or a runtime, and resolves their topics.
import { toError } from '../../core/base/errors.js';
import type { OptionChecker } from '../../core/base/options.js';
import { isTable, type DeclaredTable } from '../../core/handler/table.js';
import { isNonPersistentTopic, isScalableTopic } from '../../core/message/topic-name.js';
import type { Transport } from '../../ports/transport.js';
import { readerTransportOf } from '../base/reader-transport.js';

export interface TablePlan {
  readonly table: DeclaredTable;
  /** Full name. */
  readonly topic: string;
}

export type ReaderSupport = Pick<Transport, 'name' | 'reader' | 'readerTransport'>;

/** @param tables a `tables` option. Its shape is checked elsewhere. */
export function checkTables(
  tables: unknown,
  { fullName, transport }: { readonly fullName: (name: string) => string; readonly transport: ReaderSupport },
  check: OptionChecker,
): void {
  const declared = declaredTables(tables);
  if (declared.length > 0) checkTransportHasReaders('"tables"', transport, check);
  for (const { topic } of declared) {
    try {
      const name = fullName(topic.name);
      if (isNonPersistentTopic(name) || isScalableTopic(name)) {
        check.problem(`a table needs a topic that can be compacted, got ${name}; use a "persistent://" topic`);
      }
      if (topic.producer?.chunking === true) {
        check.problem(`table ${name} cannot use "producer.chunking", because compaction keeps only the last chunk`);
      }
    } catch (error) {
      check.problem(toError(error).message);
    }
  }
}

const REMEDY_BY_READER_FEATURE = {
  '"status"': 'change "status: true" to "status: false" in the config',
  '"tables"': 'remove the line "tables"',
  'type "broadcast"': 'remove the handler',
} as const;

export function checkTransportHasReaders(
  feature: keyof typeof REMEDY_BY_READER_FEATURE,
  transport: ReaderSupport,
  check: OptionChecker,
): void {
  if (readerTransportOf(transport).reader !== undefined) return;
  const problem = `${feature} needs wire() or embedded(), because the ${transport.name} transport has no readers`;
  const remedy = transport.name === 'pulsar' ? 'pass "readers: wireFromEnv()" to pulsar()' : 'use the built-in client';
  check.problem(`${problem}; ${remedy}, or ${REMEDY_BY_READER_FEATURE[feature]}`);
}

/** The tables must have passed `checkTables`. */
export function planTables(tables: unknown, fullName: (name: string) => string): readonly TablePlan[] {
  return [...new Set(declaredTables(tables))].map((table) => ({ table, topic: fullName(table.topic.name) }));
}

/** The tables that a process loads: those of its config and those of its handlers. */
export function planAllTables(
  own: unknown,
  handlers: readonly { readonly tables: readonly TablePlan[] }[],
  fullName: (name: string) => string,
): readonly TablePlan[] {
  const needed = handlers.flatMap(({ tables }) => tables.map(({ table }) => table));
  return planTables([...declaredTables(own), ...needed], fullName);
}

function declaredTables(tables: unknown): readonly DeclaredTable[] {
  return Array.isArray(tables) ? tables.filter(isTable) : [];
}
