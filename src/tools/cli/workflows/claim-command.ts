// `pulsework workflows claim`: records that workflow types belong to the config's namespace.
import type { Command } from 'commander';
import { OptionChecker } from '../../../core/base/options.js';
import { DEFAULT_NAMESPACE } from '../../../core/message/topic-name.js';
import { createTopicNameResolver } from '../../../handlers/plan/handler-plan.js';
import { systemClock } from '../../../system/system-clock.js';
import { namespaceOfType } from '../../../workflow/base/namespace-check.js';
import { readContracts } from '../../../workflow/define/workflow-plans.js';
import { WorkflowRecords } from '../../../workflow/storage/workflow-records.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { requireDurableStore } from './client.js';

interface Flags {
  readonly share?: boolean;
  readonly dryRun?: boolean;
}

export function addClaimCommand(group: Command, cli: Cli): void {
  cli
    .addCommand(group, 'claim [names...]', {
      description: "Assign workflow types, by default all, to the config's namespace.",
      examples: ['pulsework workflows claim', 'pulsework workflows claim checkout --share'],
      destructive: true,
      connectsToBroker: false,
    })
    .option('--share', 'keep the namespaces that already have these types')
    .option('--dry-run', 'print the result and change nothing')
    .action((names: readonly string[], flags: Flags) => claim(cli, names, flags));
}

async function claim(cli: Cli, given: readonly string[], { share = false, dryRun = false }: Flags): Promise<void> {
  const { store, definitions } = await cli.loadWorkflowsConfig();
  requireDurableStore(store);
  const names = selectTypes(definitions, given);
  const { namespace = DEFAULT_NAMESPACE, topics = (name: string) => name } = await cli.config();
  const fullName = createTopicNameResolver(topics, namespace);
  const revise = (name: string, current: readonly string[]): readonly string[] => [
    ...new Set([...(share ? current : []), namespaceOfType(name, fullName)]),
  ];

  // A client would refuse to connect to the types of another namespace.
  await store.open();
  cli.addCleanup(() => store.close());
  const records = WorkflowRecords.of(store, { clock: systemClock });
  const types = await Promise.all(
    names.map(async (name) => ({ name, before: await records.namespacesOf(name).read() })),
  );
  const losses = types.flatMap(({ name, before }) => {
    const lost = before.filter((each) => !revise(name, before).includes(each));
    return lost.length === 0 ? [] : `This takes ${name} from ${lost.join(' and ')}.`;
  });
  if (losses.length > 0 && !dryRun) {
    await cli.confirm('Their workers and clients then no longer start, but running ones go on. Continue?', losses);
  }
  for (const { name, before } of types) {
    const namespaces = dryRun
      ? revise(name, before)
      : await records.namespacesOf(name).change(systemClock, (current) => revise(name, current));
    const text = `${name} ${dryRun ? 'would belong' : 'belongs'} to ${namespaces.join(' and ')}`;
    cli.printResult({ name, namespaces, before, dryRun }, () =>
      cli.out.printLine(`${text} (before: ${before.join(' and ') || 'unclaimed'}).`),
    );
  }
}

/** @throws CliError for a name that the config lacks */
function selectTypes(definitions: unknown, given: readonly string[]): readonly string[] {
  const check = new OptionChecker('workflows');
  const known = new Set(readContracts(definitions, check).map(({ name }) => name));
  check.throwIfAny();
  const unknown = given.find((name) => !known.has(name));
  if (unknown === undefined) return [...(given.length === 0 ? known : new Set(given))];
  const problem = `the config has no workflow ${JSON.stringify(unknown)}`;
  throw new CliError(`${problem}; its workflows are ${[...known].join(', ')}`, EXIT.usage);
}
