// Calls a dashboard's API as a signed-in script.
import type { DashboardPlugin } from '../../src/tools/dashboard/dashboard-plugin.js';

export interface DashboardAddress {
  readonly signInUrl: string | undefined;
}

/** The paths of the routes that a running dashboard plugin serves with this method. */
export function listRoutes(plugin: DashboardAddress, method: 'GET' | 'POST'): string[] {
  const { routeNames } = plugin as DashboardPlugin;
  return routeNames.filter((name) => name.startsWith(method)).map((name) => name.slice(method.length + 1));
}

/** Sends a POST if there is a body. A download is returned as a string. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller states the route's response type
export async function callApi<T = unknown>(
  { signInUrl }: DashboardAddress,
  path: string,
  body?: unknown,
): Promise<{ status: number; body: T }> {
  const [url, token = ''] = signInUrl!.split('#token=');
  const response = await fetch(`${url!}api/${path}`, {
    headers: { 'x-pulsework-token': decodeURIComponent(token), 'content-type': 'application/json' },
    ...(body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }),
  });
  const isJson = response.headers.get('content-type')?.includes('json');
  return { status: response.status, body: (await (isJson ? response.json() : response.text())) as T };
}
