// `pulsework explain`: describes the application without connecting to a broker.
import { basename } from 'node:path';
import type { Command } from 'commander';
import { planApplication } from '../../operations/application-plan.js';
import { asyncApiDocument } from '../../operations/asyncapi.js';
import { resolveFullTopicName } from '../../operations/config.js';
import { describeSelection, resolveSelection } from '../../operations/selection.js';
import { WorkflowHandlers } from '../../operations/workflow-handlers.js';
import { explainWithPlugins } from '../../../handlers/explain.js';
import { CONTROL_TOPIC, STATUS_TOPIC } from '../../../handlers/status/status-messages.js';
import type { Cli } from '../cli.js';
import { readManifest } from '../manifest.js';

export function addExplainCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'explain', {
      description: "Describe each handler's topics, retries, ordering and crash behaviour.",
      examples: ['pulsework explain', 'pulsework explain --asyncapi > asyncapi.json'],
      connectsToBroker: false,
    })
    .argument('[modules...]', 'files whose exported handlers replace those of the config')
    .option('--asyncapi', 'print an AsyncAPI 3 document')
    .action(async (modules: string[], options: { readonly asyncapi?: boolean }) => {
      const config = await cli.loadApplication(modules);
      if (options.asyncapi === true) {
        const { name: title = basename(cli.host.cwd), version = '0.0.0' } = readManifest(cli.host.cwd);
        const document = asyncApiDocument(config, { title, version });
        return cli.printResult(document, () => cli.out.printMultiline(JSON.stringify(document, undefined, 2)));
      }
      const { workflows, tables: planned } = planApplication(config);
      const tables = planned.map(({ topic, table: { maxBytes } }) => ({ topic, maxBytes }));
      const { namespace, topics, redelivery, onError, attemptStore } = config;
      const all = [...(config.handlers ?? []), ...new WorkflowHandlers(config.workflows).triggerHandlers];
      const settings = { namespace, topics, redelivery, onError, attemptStore };
      const { handlers, text } = explainWithPlugins(all, settings, config.plugins ?? []);
      const flows = workflows.map(
        ({ name, version, topic }) => `workflow ${name}, version ${version}: events on ${topic}`,
      );
      const copies = tables.map(
        ({ topic, maxBytes }) => `table ${topic}: in every worker, up to ${maxBytes.toLocaleString('en-US')} bytes`,
      );
      const statusTopic = resolveFullTopicName(config, STATUS_TOPIC);
      const controlTopic = resolveFullTopicName(config, CONTROL_TOPIC);
      const status = config.status ? { statusTopic, controlTopic } : undefined;
      const channel = status ? [`status: reports on ${statusTopic}, commands on ${controlTopic}`] : [];
      const selection = resolveSelection(config);
      const only = selection && { selected: selection.selected, others: selection.others };
      if (selection !== undefined) channel.push(`only: ${describeSelection(selection)}`);
      cli.printResult({ handlers, workflows, only, status, ...(tables.length > 0 && { tables }) }, () =>
        cli.out.printMultiline([text, '', ...flows, ...copies, ...channel].join('\n').trim()),
      );
    });
}
