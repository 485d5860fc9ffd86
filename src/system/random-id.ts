// Unique ids for the runtime, which imports no Node modules itself.
import { randomUUID } from 'node:crypto';

export function randomId(): string {
  return randomUUID();
}
