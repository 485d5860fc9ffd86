// The wait of `flow.collect`. Its signals stay in the inbox until the batch is complete, and one entry then records
// them all, so a race, a cancellation or `continueAsNew` cannot lose a part of a batch.
import type { Command } from '../command.js';
import type { BatchSpec } from '../command-specs.js';
import { SignalCommand } from './waits.js';

export class CollectCommand extends SignalCommand {
  /** Unlike the state of other commands, these two fields follow from the inbox. A replay does not need them. */
  batchDueMs: number | undefined;
  isBatchDue = false;
  declare readonly work: SignalCommand['work'] & { readonly batch: BatchSpec };

  override get dueMs(): number | undefined {
    return this.batchDueMs;
  }
}

export function isCollect(command: Command | undefined): command is CollectCommand {
  return command instanceof CollectCommand;
}
