// The routes of the dead-letters view.
import type { DashboardContext } from '../context.js';
import type { Route } from '../route.js';

export function deadLetterRoutes(_context: DashboardContext): Route[] {
  return [];
}
