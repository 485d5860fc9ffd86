// The input of the workflow in faulty-checkout.ts, which lets a drill choose the state that a run gets into.

/** What a call does while it fails: give up after two attempts, or keep retrying. */
export type Patience = 'gives-up' | 'retries';

export interface Order {
  readonly id: string;
  /** A shipment that gives up fails its run, unless it is `held` or its effect counts as `unknown`. @default 'gives-up' */
  readonly shipment?: Patience | 'held' | 'unknown';
  /** The number of children that pack the order, which only their own steps can undo. */
  readonly boxes?: number;
  /** A refund that gives up leaves its run stuck. @default 'gives-up' */
  readonly refund?: Patience;
  /** The shipment first calls `connect` for the id `courier`, so it can hang before it has an effect. */
  readonly connectsFirst?: boolean;
  /** What a cancellation does to the shipment. */
  readonly onCancel?: 'cleans-up' | 'reruns' | 'is-swallowed';
  /** A bug of the first release that this order runs into. */
  readonly bug?: 'type-error' | 'call-outside-step';
  /** The search attribute `source`. @default 'shop' */
  readonly source?: string;
}
