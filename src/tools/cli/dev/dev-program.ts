// Runs a program of the user, such as an HTTP API, in a child process of `pulsework dev`.
import { EXIT } from '../exit-codes.js';
import { runAsMainModule } from '../import-module.js';

/** The first argument of such a child. The second is the program's absolute path. */
export const DEV_PROGRAM_ARGUMENT = '--dev-program';

/** The program ends its own process. When `dev` disconnects, it gets one stop signal that it listens for. */
export async function runDevProgram(self: NodeJS.Process, path: string): Promise<void> {
  let isStopping = false;
  const stop = (): void => {
    if (isStopping) return;
    isStopping = true;
    if (self.emit('SIGTERM', 'SIGTERM')) return;
    if (self.listenerCount('SIGINT') > 1) self.emit('SIGINT', 'SIGINT');
    else self.exit(EXIT.interrupted);
  };
  // Ctrl-C reaches this process directly, before the disconnect.
  self.on('SIGINT', () => (self.listenerCount('SIGINT') > 1 ? (isStopping = true) : stop()));
  if (!self.connected) stop();
  self.once('disconnect', stop);
  self.channel?.unref();
  self.argv.splice(1, Infinity, path);
  await runAsMainModule(path);
}
