// `pulsework provision`: creates the application's topics, subscriptions and grants, or prints the commands.
import type { Command } from 'commander';
import { seconds } from '../../../core/base/options.js';
import { provisionCommands } from '../../operations/provision/commands.js';
import { provision } from '../../operations/provision/provision.js';
import { parsePositiveInteger } from '../arguments.js';
import type { Cli } from '../cli.js';

interface Flags {
  readonly role?: string;
  readonly partitions?: number;
  readonly print?: boolean;
}

export function addProvisionCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'provision', {
      description: 'Create the topics and subscriptions that the application needs. Never deletes.',
      examples: [
        'PULSAR_ADMIN_URL=http://broker:8080 pulsework provision',
        'pulsework provision --role billing --print',
      ],
    })
    .argument('[modules...]', 'files whose exported handlers replace those of the config')
    .option('--role <role>', "also grant the workers' role the permissions that it needs")
    .option('--partitions <count>', 'partition new source, output and workflow topics', parsePositiveInteger)
    .option('--print', 'print the pulsar-admin commands and change nothing')
    .action(async (modules: string[], { role, partitions, print }: Flags) => {
      const { out } = cli;
      const config = await cli.loadApplication(modules);
      if (print === true) {
        const transport = cli.brokerUrl === undefined ? undefined : await cli.transport();
        const commands = await provisionCommands(config, { role, partitions }, transport);
        return cli.printResult({ commands }, () => commands.forEach((command) => out.printLine(command)));
      }
      // A broker can take a while to load the first topic of a namespace.
      const transport = await cli.transport({ operationTimeoutMs: seconds(10), requestTimeoutMs: seconds(60) });
      await provision(config, transport, { role, partitions }, (step) => {
        const { status, kind, target, detail } = step;
        cli.printResult(step, () =>
          out.printLine(`${status.padEnd(8)} ${kind.padEnd(12)} ${target}${detail ? `: ${detail}` : ''}`),
        );
      });
    });
}
