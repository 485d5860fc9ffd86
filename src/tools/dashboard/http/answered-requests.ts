// Remembers the reply to each dialog's change, so that a repeat after a lost reply changes nothing.
import { hash } from 'node:crypto';
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../../core/base/bounded.js';
import { HttpError, type RouteRequest } from '../route.js';

const MAX_REMEMBERED_REQUESTS = 1_000;
const REQUEST_ID = /^\w{1,64}$/;

export class AnsweredRequests<Reply> {
  readonly #byKey: LRUCache<string, { readonly paramsHash: string; readonly reply: Promise<Reply> }> =
    countedCache(MAX_REMEMBERED_REQUESTS);

  /** A failure is forgotten, so that the operator can correct the form. @throws HttpError 400 or 409 */
  async answer(path: string, params: RouteRequest['params'], change: () => Promise<Reply>): Promise<Reply> {
    const { requestId } = params;
    if (requestId === undefined) return change();
    if (typeof requestId !== 'string' || !REQUEST_ID.test(requestId)) {
      throw new HttpError(400, '"requestId" must be at most 64 letters, digits or underscores');
    }
    const key = `${path} ${requestId}`;
    const paramsHash = hash('sha256', JSON.stringify(params), 'base64');
    const known = this.#byKey.get(key);
    if (known?.paramsHash === paramsHash) return known.reply;
    if (known !== undefined) {
      throw new HttpError(409, 'this dialog has already sent its change with other values; close it to see the result');
    }
    const reply = change();
    this.#byKey.set(key, { paramsHash, reply });
    reply.catch(() => this.#byKey.delete(key));
    return reply;
  }
}
