// Imports the modules that its arguments name, and prints the package of the default SQLite driver. After "then", it
// imports the remaining modules and prints the package again.
import { createRequire } from 'node:module';
import { DatabaseSync } from 'node:sqlite';
import { defaultSqliteDriver } from '../../../src/stores/sqlite/database/default-driver.js';

const picked: unknown[] = [];
for (const argument of [...process.argv.slice(2), 'then']) {
  if (argument === 'then') picked.push(defaultSqliteDriver());
  else await import(argument);
}

const require = createRequire(import.meta.url);
const nameByDriver = new Map<unknown, string>([
  [DatabaseSync, 'node:sqlite'],
  [require('better-sqlite3'), 'better-sqlite3'],
  [require('libsql'), 'libsql'],
]);
console.log(picked.map((driver) => nameByDriver.get(driver)).join(' '));
