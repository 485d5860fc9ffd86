// The state of a run that only the parts of an `Execution` share.
import type { Cancellation } from './cancellation.js';
import type { CommandList } from './command-list.js';
import type { FailureCauses } from './failure-causes.js';
import type { JournalFormat } from './journal-format.js';
import type { RunLifecycle } from './run-lifecycle.js';

export interface RunParts {
  readonly format: JournalFormat;
  readonly commandList: CommandList;
  readonly cancellation: Cancellation;
  readonly lifecycle: RunLifecycle;
  readonly failureCauses: FailureCauses;
}
