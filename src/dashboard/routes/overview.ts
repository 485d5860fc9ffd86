// The routes of the overview view.
import type { DashboardContext } from '../context.js';
import type { Route } from '../route.js';

export function overviewRoutes(_context: DashboardContext): Route[] {
  return [];
}
