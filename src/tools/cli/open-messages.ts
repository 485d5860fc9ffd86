// The API object and the reporting that `find`, `replay` and `retries` share.
import { Messages } from '../operations/messages/messages.js';
import type { Findings } from '../operations/messages/types.js';
import { limitHeapGrowth } from '../../system/heap-growth.js';
import type { Cli } from './cli.js';
import { createStderrFailureLogger } from './dead-letters/selection.js';
import { EXIT } from './exit-codes.js';

export async function openMessages(cli: Cli): Promise<Messages> {
  limitHeapGrowth();
  return new Messages({
    ...(await cli.loadApplication()),
    transport: await cli.transport(),
    logger: createStderrFailureLogger(cli),
  });
}

/** Also sets the exit code. */
export function reportFindings(cli: Cli, { notes, isComplete }: Findings): void {
  for (const note of notes) cli.out.printToStderr(note);
  if (!isComplete) cli.exitCode = cli.interruptSignal.aborted ? EXIT.interrupted : EXIT.failed;
}
