// The Schema message and the schema commands.
import { KEY_VALUE } from './message-metadata.js';
import { bytes, int32, messageType, optional, repeated, required, string, type Decoded } from './message-type.js';
import { requestId } from './request-id.js';

export const SCHEMA = messageType('Schema', {
  name: required(1, string),
  schemaData: required(3, bytes),
  type: required(4, int32),
  properties: repeated(5, KEY_VALUE),
});
export type SchemaData = Decoded<typeof SCHEMA>;

export const SCHEMA_COMMANDS = {
  GET_SCHEMA: {
    number: 34,
    body: messageType('GET_SCHEMA', {
      requestId: required(1, requestId),
      topic: required(2, string),
      /** Defaults to the latest version. */
      schemaVersion: optional(3, bytes),
    }),
  },
  GET_SCHEMA_RESPONSE: {
    number: 35,
    body: messageType('GET_SCHEMA_RESPONSE', {
      requestId: required(1, requestId),
      errorCode: optional(2, int32),
      errorMessage: optional(3, string),
      schema: optional(4, SCHEMA),
      schemaVersion: optional(5, bytes),
    }),
  },
  GET_OR_CREATE_SCHEMA: {
    number: 39,
    body: messageType('GET_OR_CREATE_SCHEMA', {
      requestId: required(1, requestId),
      topic: required(2, string),
      schema: required(3, SCHEMA),
    }),
  },
  GET_OR_CREATE_SCHEMA_RESPONSE: {
    number: 40,
    body: messageType('GET_OR_CREATE_SCHEMA_RESPONSE', {
      requestId: required(1, requestId),
      errorCode: optional(2, int32),
      errorMessage: optional(3, string),
      schemaVersion: optional(4, bytes),
    }),
  },
} as const;
