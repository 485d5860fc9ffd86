// Entry point `pulsework/dashboard`: a web dashboard for handlers, dead letters and workflows.
export type { DashboardOptions } from './tools/dashboard/dashboard-options.js';
export { dashboard } from './tools/dashboard/dashboard-plugin.js';
export type { Dashboard } from './tools/dashboard/dashboard-plugin.js';
