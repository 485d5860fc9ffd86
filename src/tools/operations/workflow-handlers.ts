// The handlers that `Workflows.start` adds to a runtime, for operations that start no workflow worker.
import { PulseworkError } from '../../core/base/errors.js';
import { OptionChecker } from '../../core/base/options.js';
import type { HandlerDefinition } from '../../core/handler/handler-definition.js';
import type { WorkflowStore } from '../../ports/workflow/workflow-store.js';
import type { Runtime } from '../../handlers/runtime.js';
import type { ClientHost } from '../../workflow/client/client-host.js';
import type { DeclaredWorkflow } from '../../workflow/define/runnable-workflow.js';
import { readDefinitions } from '../../workflow/define/workflow-plans.js';
import { isDroppedTrigger } from '../../workflow/triggers/dropped-triggers.js';
import { createEventHandler } from '../../workflow/triggers/event-handler.js';
import { createTriggerHandlers } from '../../workflow/triggers/trigger-handlers.js';
import type { PulseworkConfig } from './config.js';
import { ClientOnlyWorkflows } from './client-only-workflows.js';

export class WorkflowHandlers {
  readonly declaredWorkflows: readonly DeclaredWorkflow[];
  readonly store: WorkflowStore | undefined;
  /** The consumers of the trigger topics. */
  readonly triggerHandlers: readonly HandlerDefinition[];
  /** The consumers of the event topics, and `triggers`. They can run only after `connect`. */
  readonly allHandlers: readonly HandlerDefinition[];
  /** The names of the trigger handlers that the newest version of their workflow lacks. */
  readonly droppedTriggers: readonly string[];
  readonly #options: PulseworkConfig['workflows'];
  #client: Promise<ClientOnlyWorkflows> | undefined;
  #clientHost: ClientHost | undefined;

  /** @throws ConfigurationError */
  constructor(workflows: PulseworkConfig['workflows'], codec?: PulseworkConfig['workflowCodec']) {
    const check = new OptionChecker();
    this.declaredWorkflows = workflows === undefined ? [] : readDefinitions(workflows.definitions, true, check);
    check.throwIfAny();
    this.store = workflows?.store;
    this.#options = workflows;
    const newestFirst = this.declaredWorkflows.toSorted((a, b) => b.options.version - a.options.version);
    const names = [...new Set(this.declaredWorkflows.map(({ name }) => name))];
    const versionsOf = (name: string): DeclaredWorkflow[] => newestFirst.filter((each) => each.name === name);
    const host = (): ClientHost => {
      if (this.#clientHost === undefined) throw new PulseworkError('ILLEGAL_STATE', 'the workflow store is not open');
      return this.#clientHost;
    };
    this.triggerHandlers = names.flatMap((name) =>
      createTriggerHandlers(name, versionsOf(name), host, workflows?.redact),
    );
    this.droppedTriggers = this.triggerHandlers
      .map((handler) => handler.name)
      .filter((handler) => names.some((name) => isDroppedTrigger(handler, name, versionsOf(name))));
    this.allHandlers = [
      ...names.map((name) => createEventHandler(name, host, workflows?.redact, codec)),
      ...this.triggerHandlers,
    ];
  }

  has(handler: string): boolean {
    return this.allHandlers.some(({ name }) => name === handler);
  }

  /** Opens the store until the runtime closes. The handlers store events and wake the workers, as a client does. */
  async connect(runtime: Runtime, resolve: PulseworkConfig['resolve']): Promise<ClientOnlyWorkflows> {
    const options = this.#options;
    if (options === undefined) throw new PulseworkError('ILLEGAL_STATE', 'the config has no workflows');
    try {
      const client = await (this.#client ??= ClientOnlyWorkflows.open({
        ...options,
        resolve: options.resolve ?? resolve,
        runtime,
      }));
      this.#clientHost = client.host;
      return client;
    } catch (error) {
      this.#client = undefined;
      throw error;
    }
  }
}
