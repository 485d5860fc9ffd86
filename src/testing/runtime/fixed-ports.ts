// Keeps built-in plugins from opening a fixed port in a test, because only one process on a machine can have that port.
import type { Plugin } from '../../ports/plugin.js';

type Listener = Plugin & { readonly options?: { readonly port?: number } };

/** Disables the plugins with this name, unless they ask for any free port. The name stays for `after`. */
export function withoutFixedPort(name: 'dashboard' | 'health-endpoint', plugins: readonly Listener[] = []): Plugin[] {
  return plugins.map((plugin) =>
    plugin.name === name && plugin.options !== undefined && plugin.options.port !== 0 ? { name } : plugin,
  );
}
