// Commands that only the development broker knows. It has no admin API. Their numbers are far from those of Pulsar.
import { messageType, required, string } from './message-type.js';
import { requestId } from './request-id.js';

export const DEVELOPMENT_COMMANDS = {
  GET_INTERNAL_STATS: {
    number: 900,
    body: messageType('GET_INTERNAL_STATS', { requestId: required(1, requestId), topic: required(2, string) }),
  },
  GET_INTERNAL_STATS_RESPONSE: {
    number: 901,
    body: messageType('GET_INTERNAL_STATS_RESPONSE', {
      requestId: required(1, requestId),
      /** A subset of the `internalStats` of Pulsar's admin API. */
      json: required(2, string),
    }),
  },
} as const;
