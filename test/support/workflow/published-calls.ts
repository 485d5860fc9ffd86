// Sends calls through the event topic, as a client of release 2.0 does while the store is down.
import type { EmbeddedBroker } from 'pulsework/embedded';

interface SignalOptions {
  readonly eventId?: string;
  readonly requireRunning?: boolean;
}

export function publishingClient(broker: EmbeddedBroker) {
  async function publish(workflow: string, id: string, fields: object): Promise<void> {
    const callId = `call-${++callCount}`;
    const payload = Buffer.from(JSON.stringify({ v: 1, id, eventId: callId, pulseworkCallId: callId, ...fields }));
    await broker.publish(`pulsework-workflow-${workflow}`, { payload, key: id, properties: {} });
  }

  return {
    signal: (workflow: string, id: string, name: string, payload?: unknown, options: SignalOptions = {}) =>
      publish(workflow, id, {
        ...{ kind: 'signal', name, payload },
        ...(options.eventId !== undefined && { eventId: options.eventId }),
        ...(options.requireRunning === false && { pulseworkIsOptional: true }),
      }),
    cancel: (workflow: string, id: string) => publish(workflow, id, { kind: 'cancel' }),
    terminate: (workflow: string, id: string) => publish(workflow, id, { kind: 'terminate' }),
  };
}

let callCount = 0;
