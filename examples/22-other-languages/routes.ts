// HTTP routes for one workflow type. Mount them behind your own authentication.
import { PulseworkError } from 'pulsework';
import type { WorkflowClient, WorkflowContract } from 'pulsework/workflow';

const STATUS_BY_CODE: Record<string, number> = {
  CONFIGURATION_INVALID: 400,
  WORKFLOW_NOT_FOUND: 404,
  ILLEGAL_STATE: 409,
  WORKFLOW_IRREVERSIBLE: 409,
  WORKFLOW_VALUE_INVALID: 422,
};

async function bodyOf(request: Request): Promise<unknown> {
  const text = await request.text();
  return text === '' ? undefined : JSON.parse(text);
}

export function workflowRoutes(workflows: WorkflowClient, contract: WorkflowContract) {
  async function state(id: string, waitMs: number): Promise<Response> {
    const handle = workflows.handle(contract, id);
    // The record below reports a failure, and a timeout only ends the wait.
    if (waitMs > 0 && (await handle.describe())) await handle.result({ timeoutMs: waitMs }).catch(() => undefined);
    const record = await handle.describe();
    if (record === undefined) return Response.json({ code: 'WORKFLOW_NOT_FOUND' }, { status: 404 });
    const { status, error } = record;
    const result = status === 'completed' ? await handle.result() : undefined;
    return Response.json({ id, status, result, error: error && { code: error.code, message: error.message } });
  }

  return async (request: Request): Promise<Response> => {
    const url = new URL(request.url);
    const waitMs = Math.min(Number(url.searchParams.get('waitMs')) || 0, 30_000);
    const eventId = request.headers.get('idempotency-key') ?? undefined;
    const options = { eventId, requireRunning: true };
    try {
      // The id is the second segment of the path, as in /orders/ID.
      const [id, action = '', name = ''] = url.pathname.split('/').slice(2).map(decodeURIComponent);
      if (!id) return new Response(null, { status: 404 });
      const route = `${request.method} ${action}`;
      if (route === 'PUT ') await workflows.start(contract, { id, input: await bodyOf(request), eventId });
      else if (route === 'POST cancel') await workflows.cancel(contract, id, options);
      else if (route === 'POST signals') await workflows.signal(contract, id, name, await bodyOf(request), options);
      else if (route !== 'GET ') return new Response(null, { status: 405 });
      return await state(id, waitMs);
    } catch (error) {
      if (error instanceof SyntaxError || error instanceof URIError) {
        return Response.json({ message: error.message }, { status: 400 });
      }
      const status = error instanceof PulseworkError && STATUS_BY_CODE[error.code];
      if (!status) throw error;
      return Response.json({ code: error.code, message: error.message }, { status });
    }
  };
}
