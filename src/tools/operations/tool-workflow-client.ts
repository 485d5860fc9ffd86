// The workflow client of the CLI and the standalone dashboard. Unlike an application's, it writes nothing when it connects.
import { OptionChecker } from '../../core/base/options.js';
import { checkWorkflowStore } from '../../workflow/base/store-option.js';
import { connectClientHost } from '../../workflow/client/client-host.js';
import { runQueryOnWorker } from '../../workflow/client/remote-query.js';
import { WorkflowClient, type WorkflowClientOptions } from '../../workflow/client/workflow-client.js';
import { readContracts } from '../../workflow/define/workflow-plans.js';

export class ToolWorkflowClient extends WorkflowClient {
  static override async connect({ runtime, store, contracts }: WorkflowClientOptions): Promise<WorkflowClient> {
    const check = new OptionChecker('workflow client');
    checkWorkflowStore(check, 'store', store);
    const declared = readContracts(contracts, check);
    check.throwIfAny();
    const host = await connectClientHost(runtime, store, declared, 'tool');
    return new ToolWorkflowClient(runtime, host, (call) => runQueryOnWorker(host, call));
  }
}
