// Entry point `pulsework/file`: file-based stores. Separate so that the main entry point needs no file system.
import {
  checkFileAttemptStoreOptions,
  FileAttemptStore,
  type FileAttemptStoreOptions,
} from './stores/file/file-attempt-store.js';
import type { AttemptStore } from './ports/attempt-store.js';
import { systemProcessTable } from './system/process-table.js';

export type { FileAttemptStoreOptions } from './stores/file/file-attempt-store.js';

/**
 * Stores attempt counts in an append-only file. They survive a process crash, but not a machine crash. The runtime
 * opens and closes the store. Use it from one thread only.
 * @throws ConfigurationError if an option is invalid or unknown.
 * @example
 * const store = fileAttemptStore({ path: 'attempts.log' });
 */
export function fileAttemptStore(options: FileAttemptStoreOptions): AttemptStore {
  checkFileAttemptStoreOptions(options);
  return new FileAttemptStore(options, systemProcessTable);
}
