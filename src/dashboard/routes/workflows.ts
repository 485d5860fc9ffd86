// The routes of the workflows view.
import type { DashboardContext } from '../context.js';
import type { Route } from '../route.js';

export function workflowRoutes(_context: DashboardContext): Route[] {
  return [];
}
