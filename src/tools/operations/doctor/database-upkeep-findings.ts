// Reports the sequences that a copy of the database left behind, and what holds back its vacuum.
import { COPY_REPAIR_ADVICE, type DatabaseInspection, type StoreDatabase } from '../../../ports/store-database.js';
import { createFinding, createNote, type Finding } from './finding.js';

/** Every running statement holds back vacuum a little. */
const MIN_NOTED_AGE_IN_TRANSACTIONS = 10_000;

export function* databaseUpkeepFindings(
  { name }: StoreDatabase,
  { laggingSequences = [], vacuumBlocker }: DatabaseInspection,
): Generator<Finding> {
  for (const { sequence, table, isCertain } of laggingSequences) {
    const message = `store "${name}": the sequence ${sequence} ${isCertain ? 'is' : 'may be'} behind the table ${table}, as after a copy by logical replication`;
    const fix = isCertain ? COPY_REPAIR_ADVICE : "run doctor as the schema's owner, who can read its position";
    // The attempt store only evicts its records in the wrong order.
    yield isCertain && table !== 'attempt'
      ? createFinding('database', 'error', message, fix)
      : { ...createFinding('database', 'warning', message, fix), isOptional: true };
  }
  if (vacuumBlocker !== undefined && vacuumBlocker.ageInTransactions >= MIN_NOTED_AGE_IN_TRANSACTIONS) {
    yield createNote(
      'database',
      `store "${name}": ${vacuumBlocker.name} has held back vacuum for ${vacuumBlocker.ageInTransactions} transactions; the relays slow down until it ends or catches up`,
    );
  }
}
