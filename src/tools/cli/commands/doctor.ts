// `pulsework doctor`: checks the application against the cluster.
import type { Command } from 'commander';
import { diagnose } from '../../operations/doctor/diagnose.js';
import { workflowKeyFindings } from '../../operations/doctor/workflow-key-findings.js';
import type { Cli } from '../cli.js';
import { EXIT } from '../exit-codes.js';

export function addDoctorCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'doctor', {
      description: 'Check the application against the cluster without changing it.',
      examples: ['PULSAR_ADMIN_URL=http://broker:8080 pulsework doctor', 'pulsework doctor --strict --json'],
    })
    .argument('[modules...]', 'files whose exported handlers replace those of the config')
    .option('--strict', 'also fail on warnings and skipped checks')
    .action(async (modules: string[], options: { readonly strict?: boolean }) => {
      const { out } = cli;
      const config = await cli.loadApplication(modules);
      const diagnosed = await diagnose(config, await cli.transport(), (topic) => out.showProgress(`Checking ${topic}`));
      const findings = [...diagnosed, ...(await workflowKeyFindings(config))];
      const failed = findings.filter(({ status, isOptional }) =>
        options.strict === true ? status !== 'ok' && isOptional !== true : status === 'error',
      );
      cli.printResult({ ok: failed.length === 0, findings }, () => {
        for (const { status, check, message, fix } of findings) {
          out.printLine(`${status.padEnd(8)} ${check}: ${message}`);
          if (fix !== undefined) out.printLine(`         fix: ${fix}`);
        }
      });
      if (failed.length > 0) {
        cli.exitCode = failed.some(({ check }) => check === 'connection') ? EXIT.connection : EXIT.failed;
      }
    });
}
