// Conformance cases and their requirements. A case needs no test runner: it passes when its promise resolves.
import type { SubscriptionType } from '../../../core/message/subscription-spec.js';
import type { Capability } from '../../../ports/transport.js';
import type { CaseTitleFields } from '../case-titles.js';
import type { ConformanceWorld } from './conformance-world.js';
import {
  HARNESS_METHOD_BY_ABILITY,
  type ConformanceHarness,
  type HarnessAbility,
  type OptionalHarnessMethod,
} from './conformance-harness.js';

/** A rule from test/conformance/rules.md: its number, a colon and a sentence that states it. @advanced */
export type ConformanceRule = `${'N' | 'A' | 'D' | 'K' | 'Y' | 'T' | 'S' | 'G'}-${number}: ${string}`;

/** @advanced */
export interface ConformanceCase {
  /** A unique identifier that stays the same between releases. Use it to select or skip the case. */
  readonly title: string;
  /** The behaviour that the case checks. Use it as the test's name. */
  readonly description?: string | undefined;
  /** The rules that the case checks. Empty if it checks only the `Transport` contract. */
  readonly rules: readonly ConformanceRule[];
  /** Required capabilities and abilities. The case is skipped without them. @default none */
  readonly needs?: readonly (Capability | HarnessAbility)[] | undefined;
  /** Where it runs against a broker in real time. On virtual time every case runs. @default 'gate' */
  readonly realTime?: RealTimeLimit | undefined;
  /** Rejects when the transport does not behave as described. */
  run(world: ConformanceWorld): Promise<void>;
}

/** A case as written in this folder. */
export type TransportCase = Omit<ConformanceCase, 'title'> & CaseTitleFields;

/**
 * `gate` means that the case takes a few seconds at most. Other values say where it runs instead, and why.
 * @advanced
 */
export type RealTimeLimit = 'gate' | { readonly only: 'campaign' | 'never'; readonly reason: string };

/** The same cases for each type of subscription. */
export function forSubscriptionTypes<T extends SubscriptionType>(
  types: readonly T[],
  ...cases: readonly ((type: T) => TransportCase)[]
): readonly TransportCase[] {
  return types.flatMap((type) => cases.map((caseFor) => caseFor(type)));
}

/** The `run` function of a case that starts with one new, non-partitioned topic. */
export function withNewTopic(run: (world: ConformanceWorld, topic: string) => Promise<void>): ConformanceCase['run'] {
  return async (world) => run(world, await world.newTopic());
}

/** Why a case cannot run with this harness and a transport of these capabilities; undefined when it can. @advanced */
export function missingFor(
  { needs = [] }: ConformanceCase,
  capabilities: ReadonlySet<Capability>,
  harness: Pick<ConformanceHarness, OptionalHarnessMethod>,
): string | undefined {
  const isAbility = (need: Capability | HarnessAbility): need is HarnessAbility =>
    Object.hasOwn(HARNESS_METHOD_BY_ABILITY, need);
  const missing = needs.filter((need) =>
    isAbility(need) ? harness[HARNESS_METHOD_BY_ABILITY[need]] === undefined : !capabilities.has(need),
  );
  return missing.length === 0 ? undefined : `the transport or its harness lacks ${missing.join(', ')}`;
}
