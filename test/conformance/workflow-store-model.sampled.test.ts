import Database from 'libsql';
import { sqliteWorkflowStore } from 'pulsework/sqlite';
import { it } from 'vitest';
import { sampleSize } from '../support/sample.js';
import { expectSameAnswersAsMemory } from './workflow-store-walk.js';

it.each(Array.from({ length: sampleSize(3, 20) }, (_, index) => index + 1))(
  'the SQLite workflow store answers random calls as the memory store does (seed %i)',
  (seed) => expectSameAnswersAsMemory(sqliteWorkflowStore({ database: new Database(':memory:') }), seed),
);
