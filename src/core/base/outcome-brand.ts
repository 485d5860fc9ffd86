// The key that marks an outcome. It is below the outcomes, because the description of a thrown value needs it too.

export const OUTCOME_BRAND: unique symbol = Symbol.for('pulsework.outcome') as never;
