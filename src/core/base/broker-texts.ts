// Pulsar's texts that tell apart errors with the same code. The embedded broker writes them too, and the runtime reads them.

/** Pulsar's wording. */
export function deliveryDelayLimitText(maxDelayMs: number): string {
  return `Exceeds max allowed delivery delay of ${maxDelayMs} milliseconds`;
}

/** The official client omits the broker's text, so a bare NotAllowedError counts too. */
export function mayBeDeliveryDelayLimitText(text: string): boolean {
  return /NotAllowedError$|delivery delay/.test(text);
}

/** Pulsar's wording. */
export function takenProducerNameText(name: string, topic: string): string {
  return `Producer with name '${name}' is already connected to topic '${topic}'`;
}

export function exclusiveProducerText(topic: string): string {
  return `topic "${topic}" has an existing exclusive producer`;
}

/** Whether another producer has the name, or has the topic exclusively. */
export function isProducerConflictText(text: string): boolean {
  return /already connected|exclusive producer/i.test(text);
}
