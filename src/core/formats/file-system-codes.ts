// Maps file system errors to store error codes and remedies.
import type { ErrorCode } from '../base/errors.js';

export const ERROR_CODE_BY_ERRNO: Readonly<Record<string, ErrorCode>> = {
  ENOSPC: 'STORE_FULL',
  EDQUOT: 'STORE_FULL',
  EFBIG: 'STORE_FULL',
  EACCES: 'STORE_NOT_WRITABLE',
  EPERM: 'STORE_NOT_WRITABLE',
  EROFS: 'STORE_NOT_WRITABLE',
  ENOENT: 'STORE_NOT_WRITABLE',
  ENOTDIR: 'STORE_NOT_WRITABLE',
  EISDIR: 'STORE_NOT_WRITABLE',
};

export const FILE_SYSTEM_ADVICE_BY_CODE: Readonly<Partial<Record<ErrorCode, string>>> = {
  STORE_FULL: 'free up disk space',
  STORE_NOT_WRITABLE: 'check that the directory exists and is writable by this process',
};
