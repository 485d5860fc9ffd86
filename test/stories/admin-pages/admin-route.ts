// Calls the route of docs/guides/production/dashboard.md.
import type { Transport } from 'pulsework';
import * as operations from 'pulsework/operations';
import { loadRecipe } from '../support/runbook-commands.js';

const { adminRoute } = loadRecipe('dashboard', 'admin.ts', {}, { 'pulsework/operations': operations }) as {
  adminRoute: (config: operations.PulseworkConfig, transport: Transport) => (request: Request) => Promise<Response>;
};

/** @param command such as `send/pause`. Without one, the request reads the status. */
export async function callAdminRoute(config: operations.PulseworkConfig, transport: Transport, command = '') {
  const request = new Request(`http://localhost/queues/${command}`, { method: command === '' ? 'GET' : 'POST' });
  const response = await adminRoute(config, transport)(request);
  return { status: response.status, body: await response.json() };
}
