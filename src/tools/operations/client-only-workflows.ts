// The workflow API for handlers that run outside a worker, as in a redrive. It takes no lease and runs no step.
import { PulseworkError } from '../../core/base/errors.js';
import { WORKFLOW_STORE_METHODS, type WorkflowStore } from '../../ports/workflow/workflow-store.js';
import { normalizeResolver } from '../../handlers/plan/handler-resolver.js';
import type { Runtime } from '../../handlers/runtime.js';
import { systemGlobalGuard, withGuardedGlobals } from '../../system/determinism/global-guard.js';
import { connectClientHost, type ClientHost } from '../../workflow/client/client-host.js';
import { createCallJudges } from '../../workflow/define/determinism.js';
import { instantiateWorkflows } from '../../workflow/define/workflow-plans.js';
import { runQuery, type QueryDependencies } from '../../workflow/worker/query.js';
import { WorkflowClient, type RunQuery } from '../../workflow/client/workflow-client.js';
import { resolveWorkflowsOptions, type WorkflowsOptions } from '../../workflow/base/workflows-options.js';
import type { Workflows } from '../../workflow/workflows.js';

export class ClientOnlyWorkflows extends WorkflowClient implements Pick<Workflows, keyof Workflows> {
  /** Opens the store until the runtime closes. The caller closes the resolver. */
  static async open(options: WorkflowsOptions): Promise<ClientOnlyWorkflows> {
    const { runtime, store, uninstantiatedWorkflows, redact, determinismGuard } = resolveWorkflowsOptions(options);
    const host = await connectClientHost(
      runtime,
      store.name === 'memory' ? createRejectingStore() : store,
      uninstantiatedWorkflows,
    );
    const { clock, idRandom: random, names, records } = host;
    return new ClientOnlyWorkflows(runtime, host, async (call) => {
      // Only a query resolves the workflow's class, so that its dependencies need not be available otherwise.
      const versions = uninstantiatedWorkflows.filter((workflow) => workflow.name === call.key.name);
      const judges = createCallJudges(determinismGuard);
      const { workflows } = await instantiateWorkflows(versions, normalizeResolver(options.resolve), judges);
      const replaying: QueryDependencies = {
        clock,
        random,
        names,
        redact,
        promiseScope: systemGlobalGuard.createPromiseScope,
        yieldToEventLoop: () => new Promise((resolve) => clock.nextTurn(resolve)),
        records,
        workflowFor: ({ version }) => workflows.find((workflow) => workflow.options.version === version),
        versions: () => workflows.toSorted((one, other) => other.options.version - one.options.version),
      };
      return withGuardedGlobals(() => runQuery(replaying, call));
    });
  }

  readonly host: ClientHost;

  private constructor(runtime: Runtime, host: ClientHost, query: RunQuery) {
    super(runtime, host, query);
    this.host = host;
  }

  readonly events: Workflows['events'] = (options) => this.host.feed.listen(options ?? {});
}

/** Stands for a store in the memory of a worker. A client publishes the starts that it cannot store. */
function createRejectingStore(): WorkflowStore {
  const message =
    'the workflow store is in the memory of the worker; use sqliteWorkflowStore() or postgresWorkflowStore()';
  const reject = (): Promise<never> => Promise.reject(new PulseworkError('NOT_SUPPORTED', message));
  const entries = WORKFLOW_STORE_METHODS.map((name) => [name, reject]);
  const methods = Object.fromEntries(entries) as Record<(typeof WORKFLOW_STORE_METHODS)[number], typeof reject>;
  // The check at start passes, and a reader fails when it reads the workflow's record.
  const readStream: WorkflowStore['readStream'] = async () => [];
  return {
    ...methods,
    name: 'memory',
    changes: { watch: () => () => undefined, announce: () => undefined },
    open: async () => undefined,
    close: async () => undefined,
    readStream,
  };
}
