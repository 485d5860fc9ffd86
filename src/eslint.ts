// Entry point `pulsework/eslint`: lint rules for workflow code. Both linters load a plugin from its default export.
export { plugin as default } from './workflow/lint/plugin.js';
