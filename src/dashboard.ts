// Entry point `pulsework/dashboard`: a web dashboard for handlers, dead letters and workflows.
export type { DashboardOptions } from './dashboard/dashboard-options.js';
export { dashboard } from './dashboard/dashboard-plugin.js';
export type { Dashboard } from './dashboard/dashboard-plugin.js';
