// `pulsework migrate`: creates or migrates the PostgreSQL tables, so that workers need no DDL rights.
import type { Command } from 'commander';
import { listDatabaseUses, distinctDatabases } from '../../operations/application-databases.js';
import { planApplication } from '../../operations/application-plan.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';

export function addMigrateCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'migrate', {
      description: 'Create or migrate the tables of the PostgreSQL stores.',
      examples: ['pulsework migrate --grant worker', 'pulsework migrate --print > pulsework.sql'],
      connectsToBroker: false,
    })
    .argument('[modules...]', 'files whose exported handlers replace those of the config')
    .option('--grant <role>', 'also grant this database role the rights that a worker needs')
    .option('--print', 'print the SQL without connecting')
    .action(async (modules: string[], { grant, print }: { readonly grant?: string; readonly print?: boolean }) => {
      if (grant === '') throw new CliError('--grant needs the name of a database role', EXIT.usage);
      const config = await cli.loadApplication(modules);
      const databases = distinctDatabases(listDatabaseUses(config, planApplication(config).plans));
      if (databases.length === 0) {
        cli.out.printToStderr('The application has no PostgreSQL store, so there is nothing to migrate.');
      }
      for (const database of databases) {
        const store = database.name;
        if (print === true) {
          const sql = database.migrationScript(grant);
          cli.printResult({ store, sql }, () => cli.out.printMultiline(sql));
          continue;
        }
        const migrated = await database.migrate(grant, (warning) => cli.out.printToStderr(`warning: ${warning}`));
        const granted = grant === undefined ? '' : `; granted access to ${grant}`;
        cli.printResult({ store, migrated }, () =>
          cli.out.printLine(`${store}: ${migrated ? 'migrated' : 'up to date'}${granted}`),
        );
      }
    });
}
