// Removes the credentials of HTTP requests from the fields of an error, before a history stores them.
import { isNamedLikeHeaders, mayHoldHeaders } from '../../core/outcome/http-headers.js';

const RESPONSE_FIELD = /^res(?:ponse)?(?:_?headers)?$/i;
const CREDENTIAL_HEADER = /authorization|cookie|key|token|secret/i;
/** Stripe and OpenAI put the response's headers on the error itself, and workflow code sleeps for this one. */
const RETRY_AFTER_HEADER = /^retry-after(?:-ms)?$/i;

/**
 * @param value a copy of the field, which has only storable types and no cycles
 * @returns undefined if nothing of the field may be stored
 */
export function withoutRequestHeaders(name: string, value: unknown, ownerName = ''): unknown {
  if (isNamedLikeHeaders(name) && mayHoldHeaders(name, value)) {
    const isOfResponse = RESPONSE_FIELD.test(name) || (name === 'headers' && RESPONSE_FIELD.test(ownerName));
    return selectHeaders(value, (header) =>
      isOfResponse ? !CREDENTIAL_HEADER.test(header) : RETRY_AFTER_HEADER.test(header),
    );
  }
  const cleanItem = (item: unknown): unknown => withoutRequestHeaders('', item);
  const cleanEntry = ([key, part]: readonly [unknown, unknown]): [unknown, unknown] => [
    key,
    withoutRequestHeaders(typeof key === 'string' ? key : '', part, name),
  ];
  if (Array.isArray(value)) return value.map(cleanItem);
  if (value instanceof Set) return new Set([...value].map(cleanItem));
  if (value instanceof Map) return new Map([...value].map(cleanEntry));
  if (!isRecord(value)) return value;
  const entries = Object.entries(value).filter(([key]) => !isBasicAuth(value, key));
  return Object.fromEntries(entries.map(cleanEntry));
}

/** Clients build the `Authorization` header from the `auth` field beside the headers. */
export function isBasicAuth(owner: object, name: string): boolean {
  return name === 'auth' && Object.hasOwn(owner, 'headers');
}

function selectHeaders(headers: unknown, isKept: (header: string) => boolean): unknown {
  if (headers instanceof Map) return new Map([...headers].filter(([header]) => isKept(String(header))));
  if (!isRecord(headers)) return undefined;
  return Object.fromEntries(Object.entries(headers).filter(([header]) => isKept(header)));
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return Object.prototype.toString.call(value) === '[object Object]';
}
