// Unpredictable values for the workflow engine, which imports no Node modules itself.
import { randomBytes } from 'node:crypto';

export const SECRET_LENGTH = 24;

/** 144 bits from the system's secure generator, in base64url. */
export function randomSecret(): string {
  return randomBytes((SECRET_LENGTH * 6) / 8).toString('base64url');
}
