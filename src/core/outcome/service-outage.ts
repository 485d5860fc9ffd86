// The error class for `outage` rules. It is separate from `ConnectionFailure`, on which a program may drop messages.
import { isError } from '../base/errors.js';
import { ConnectionFailure, matchByCauses } from './caused-by.js';
import { isClientOutage } from './client-outages.js';

/**
 * Matches an error if it or one of its causes says that a service cannot be reached or cannot serve now. That includes
 * every `ConnectionFailure`, HTTP 503, and the outages of clients such as Prisma, ioredis and Stripe. It adds no request
 * timeout, 429, 502, 504 or read-only server, because one message can cause those.
 *
 * Later releases may teach it more clients, so use it to wait, and never to drop a message.
 * @example
 * const outage = [{ dependency: 'database', errors: [ServiceOutage] }];
 */
export class ServiceOutage extends Error {}

class ClientOutage extends Error {
  static override [Symbol.hasInstance](value: unknown): boolean {
    return isError(value) && isClientOutage(value);
  }
}

// Listing `ConnectionFailure` tells the checks of rules at startup that this class covers it.
matchByCauses(ServiceOutage, 'ServiceOutage', [ConnectionFailure, ClientOutage]);
