// A message, or an event for another workflow. It is sent with its command, so nothing can stop it.
import type { JournalError } from '../../../core/formats/workflow-journal.js';
import { fromJournalError } from '../../define/recorded-error.js';
import { WorkflowError } from '../../define/workflow-errors.js';
import { Command, type CommandContext } from '../command.js';
import type { PublishSpec, SendEventSpec } from '../command-specs.js';

export class PublishCommand extends Command {
  readonly kind = 'publish';
  readonly publish: PublishSpec | SendEventSpec;

  constructor(at: number, name: string, publish: PublishSpec | SendEventSpec, context: CommandContext) {
    super(at, name, context);
    this.publish = publish;
  }

  entryFields(): undefined {
    return undefined;
  }

  toFailure(error: JournalError): Error {
    return new WorkflowError('PUBLISH_REFUSED', error.message, { step: this.name, cause: fromJournalError(error) });
  }
}
