// Maps file system errors to Pulsework codes, distinguishing a full disk from missing permissions.
import { PulseworkError, toError } from '../../core/base/errors.js';
import { ERROR_CODE_BY_ERRNO, FILE_SYSTEM_ADVICE_BY_CODE } from '../../core/formats/file-system-codes.js';

export function errnoOf(error: unknown): string | undefined {
  const { code } = toError(error) as { code?: unknown };
  return typeof code === 'string' ? code : undefined;
}

/** @param doing the failed operation, for example `writing` */
export function toFileStoreError(path: string, doing: string, cause: unknown): PulseworkError {
  if (cause instanceof PulseworkError) return cause;
  const errno = errnoOf(cause);
  const code = ERROR_CODE_BY_ERRNO[errno ?? ''] ?? 'STORE_FAILED';
  const remedy = FILE_SYSTEM_ADVICE_BY_CODE[code];
  const message = `attempt store ${JSON.stringify(path)}: ${doing} failed with ${errno ?? toError(cause).message}`;
  return new PulseworkError(code, remedy === undefined ? message : `${message}; ${remedy}`, { cause });
}
