// Tells whether any callback has had a key. The store keeps a record for each such key.
import { keyIdOf } from '../../../../workflow/storage/internal/callback-keys.js';
import { recordKeyOf } from '../../../../workflow/storage/internal/record-kinds.js';
import { isStored, type StoredWorkflows } from './stored-workflows.js';

/** @throws store errors */
export function hasCallbackKey(
  stored: StoredWorkflows,
  workflow: string,
  callback: string,
  key: string,
): Promise<boolean> {
  return isStored(recordKeyOf('callbackKey', workflow, keyIdOf(callback, key)), stored);
}
