// The log messages about the start and the end of a runtime. Commands that run a runtime hide or shorten them.

export const LIFECYCLE_LOGS = {
  runtimeStarted: 'runtime started',
  handlerStarted: 'handler started',
  runtimeDraining: 'runtime draining',
  runtimeClosed: 'runtime closed',
} as const;

export function isLifecycleLog(message: string): boolean {
  return Object.values<string>(LIFECYCLE_LOGS).includes(message);
}
