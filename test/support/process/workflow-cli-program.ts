// Like cli-program.ts, for a config with workflows in SQLite.
import { z } from 'zod';
import { sqliteWorkflowStore } from '../../../src/sqlite.js';
import { defineWorkflow } from '../../../src/workflow.js';

Object.assign(globalThis, { pulsework: { defineWorkflow, sqliteWorkflowStore, z } });
await import('../../../src/tools/cli/bin.js');
