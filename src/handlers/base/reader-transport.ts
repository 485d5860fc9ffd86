// Chooses the client for the features that read a topic without a subscription: status, tables and broadcasts.
import type { Transport } from '../../ports/transport.js';

/**
 * Use the result for the whole feature, not only for `reader`. For example, only the client that has read a message
 * can find the schema that the message was written with.
 */
export function readerTransportOf<T extends Pick<Transport, 'readerTransport'>>(transport: T): T | Transport {
  return transport.readerTransport ?? transport;
}

/** The client that receives a handler's messages. The handler always publishes through `transport` itself. */
export function sourceTransportOf({ isBroadcast }: { readonly isBroadcast: boolean }, transport: Transport): Transport {
  return isBroadcast ? readerTransportOf(transport) : transport;
}
