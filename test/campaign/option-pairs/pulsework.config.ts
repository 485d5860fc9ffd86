// The config file that the real `pulsework` program loads. The application is in application.json, in the current folder.
import { appendFileSync, readFileSync } from 'node:fs';
import Database from 'libsql';
import { memoryIdempotencyStore, systemClock } from 'pulsework';
import { sqliteEffects, sqliteOutbox, sqliteWorkflowStore, type SqliteDatabase } from 'pulsework/sqlite';
import { seeded } from '../../support/seeded.js';
import { buildConfig, type Application } from './application.js';

const application = JSON.parse(readFileSync('application.json', 'utf8')) as Application & { privateKey: string };

export default buildConfig(application, {
  workflowStore: () => sqliteWorkflowStore({ path: 'workflows.db' }),
  idempotencyStore: memoryIdempotencyStore(),
  database() {
    const database = new Database('shop.db');
    const outbox = sqliteOutbox({ database });
    return {
      outbox,
      effects: sqliteEffects({ path: 'shop.db', driver: Database }),
      add(message, transaction) {
        if (transaction === undefined) database.transaction(() => outbox.add(database, message))();
        else outbox.add(transaction as SqliteDatabase, message);
      },
    };
  },
  clock: systemClock,
  random: seeded(process.argv.length),
  privateKey: application.privateKey,
  onHook: (name) => appendFileSync('hooks.txt', process.argv[2] === 'run' ? `${name}\n` : ''),
});
