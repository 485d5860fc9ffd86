// Builds the result of a batch handler that decides on each delivery.
import type { Delivery, Outcome } from 'pulsework';

export function outcomeOfEach<P>(
  deliveries: readonly Delivery<P>[],
  decide: (delivery: Delivery<P>, index: number) => Outcome,
): Map<Delivery<P>, Outcome> {
  return new Map(deliveries.map((delivery, index) => [delivery, decide(delivery, index)]));
}

/** Like `outcomeOfEach`, for outcomes that take time. */
export async function awaitOutcomeOfEach<P>(
  deliveries: readonly Delivery<P>[],
  decide: (delivery: Delivery<P>) => Outcome | Promise<Outcome>,
): Promise<Map<Delivery<P>, Outcome>> {
  return new Map(await Promise.all(deliveries.map(async (delivery) => [delivery, await decide(delivery)] as const)));
}

/** For a function that returns one outcome per delivery, in the same order. */
export function pairedWith<P>(
  deliveries: readonly Delivery<P>[],
  outcomes: readonly Outcome[],
): Map<Delivery<P>, Outcome> {
  return outcomeOfEach(deliveries, (_, index) => outcomes[index]!);
}
