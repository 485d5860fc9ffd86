// The rule that masks what a command prints for a person. Its JSON output stays as it is.
import type { Redact } from '../../core/outcome/redaction.js';
import { planApplication } from '../operations/application-plan.js';
import { combineRedactRules } from '../../reporting/redact-rules.js';
import type { Cli } from './cli.js';

/** Combines the `redact` of every handler and of the workflows, as the dashboard does. */
export async function readDisplayRule(cli: Cli): Promise<Redact | undefined> {
  const config = await cli.config();
  const owners = [...planApplication(config).plans, config.workflows];
  return combineRedactRules(owners.map((owner) => owner?.redact));
}
