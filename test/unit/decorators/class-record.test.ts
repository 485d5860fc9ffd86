// The metadata that decorators store on a class, which is all that the runtime reads from them.
import {
  HANDLER_CLASS,
  defineHandler,
  on,
  poison,
  skip,
  success,
  topic,
  type HandlerClassDefinition,
  type Outcome,
} from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { describe, expect, it } from 'vitest';

const orders = topic('orders');
const refunds = topic('refunds');

function recordOf(handlerClass: object): HandlerClassDefinition | undefined {
  return (handlerClass as { [HANDLER_CLASS]?: HandlerClassDefinition })[HANDLER_CLASS];
}

function sourcesOf(handlerClass: object): [method: unknown, source: unknown][] {
  return (recordOf(handlerClass)?.methods ?? []).map(({ method, source }) => [method, source]);
}

it("the class metadata holds the @Handler defaults and each method's source and options", () => {
  @Handler({ subscription: 'billing', concurrency: 4 })
  class Billing {
    @Subscribe(orders, { type: 'key-shared' })
    charge(): Outcome {
      return success();
    }
  }

  expect(recordOf(Billing)).toEqual({
    defaults: { subscription: 'billing', concurrency: 4 },
    methods: [{ method: 'charge', source: orders, options: { type: 'key-shared' } }],
  });
});

it('the class metadata holds the same options that defineHandler would get', () => {
  const onError = [on(RangeError, poison)];
  const options = { subscription: 'own', onError, publishes: [refunds], timeoutMs: 5, redact: [/secret/] };
  class Billing {
    @Subscribe(orders, options)
    charge(): Outcome {
      return success();
    }
  }
  const { subscription, ...expected } = options;
  const defined = defineHandler({ name: 'Billing.charge', source: orders, handle: () => success(), ...options });

  const left = recordOf(Billing)?.methods[0]?.options;
  expect(left).toBe(options);
  expect(defined.options).toEqual(expected);
  expect(defined.subscription).toBe(subscription);
});

it('a class without @Handler still has metadata for its methods', () => {
  class Forgotten {
    @Subscribe(orders)
    charge(): Outcome {
      return success();
    }
  }

  expect(recordOf(Forgotten)?.defaults).toBeUndefined();
  expect(sourcesOf(Forgotten)).toEqual([['charge', orders]]);
});

it('the decorators call neither the constructor nor the method', () => {
  let calls = 0;
  @Handler()
  class Counting {
    constructor() {
      calls += 1;
    }
    @Subscribe(orders)
    charge(): Outcome {
      calls += 1;
      return success();
    }
  }

  expect(recordOf(Counting)?.methods).toHaveLength(1);
  expect(calls).toBe(0);
});

it('the class metadata is not an enumerable property', () => {
  @Handler()
  class Quiet {}

  expect(Object.keys(Quiet)).toEqual([]);
  expect(Object.getOwnPropertySymbols(Quiet)).toContain(HANDLER_CLASS);
});

it('@Subscribe accepts a method named by a symbol', () => {
  const charge = Symbol('charge');
  class Billing {
    @Subscribe(orders)
    [charge](): Outcome {
      return success();
    }
  }

  expect(sourcesOf(Billing)).toEqual([[charge, orders]]);
});

it('a method can have several @Subscribe decorators', () => {
  class Billing {
    @Subscribe(orders)
    @Subscribe('refunds')
    charge(): Outcome {
      return success();
    }
  }

  expect(sourcesOf(Billing)).toEqual([
    ['charge', 'refunds'],
    ['charge', orders],
  ]);
});

class Base {
  @Subscribe(orders)
  charge(): Outcome {
    return success();
  }
  @Subscribe(refunds)
  refund(): Outcome {
    return success();
  }
}

it("a subclass inherits its parents' subscribed methods", () => {
  @Handler({ subscription: 'child' })
  class Child extends Base {
    @Subscribe('more')
    more(): Outcome {
      return success();
    }
  }

  expect(sourcesOf(Child)).toEqual([
    ['charge', orders],
    ['refund', refunds],
    ['more', 'more'],
  ]);
});

it("a subclass with only @Handler inherits its parents' subscribed methods", () => {
  @Handler({ subscription: 'child' })
  class Child extends Base {}

  expect(Object.hasOwn(Child, HANDLER_CLASS)).toBe(true);
  expect(sourcesOf(Child)).toEqual(sourcesOf(Base));
});

it("a decorated override replaces the parent's subscription", () => {
  class Child extends Base {
    @Subscribe('special-orders')
    override charge(): Outcome {
      return skip('special');
    }
  }

  expect(sourcesOf(Child)).toEqual([
    ['refund', refunds],
    ['charge', 'special-orders'],
  ]);
});

it("a subclass does not change its parent's metadata", () => {
  const before = recordOf(Base);
  @Handler({ subscription: 'child' })
  class Child extends Base {
    @Subscribe('special-orders')
    override charge(): Outcome {
      return success();
    }
  }

  expect(recordOf(Child)).not.toBe(before);
  expect(recordOf(Base)).toBe(before);
  expect(before).toEqual({
    defaults: undefined,
    methods: [
      { method: 'charge', source: orders, options: {} },
      { method: 'refund', source: refunds, options: {} },
    ],
  });
});

it("a subclass with its own subscribed methods does not inherit the parent's @Handler", () => {
  @Handler({ subscription: 'parent' })
  class Parent extends Base {}
  class Child extends Parent {
    @Subscribe('more')
    more(): Outcome {
      return success();
    }
  }

  expect(recordOf(Child)?.defaults).toBeUndefined();
  expect(recordOf(Parent)?.defaults).toEqual({ subscription: 'parent' });
});

it('sibling subclasses have separate metadata', () => {
  class One extends Base {
    @Subscribe('one')
    one(): Outcome {
      return success();
    }
  }
  class Two extends Base {
    @Subscribe('two')
    two(): Outcome {
      return success();
    }
  }

  expect(sourcesOf(One).map(([method]) => method)).toEqual(['charge', 'refund', 'one']);
  expect(sourcesOf(Two).map(([method]) => method)).toEqual(['charge', 'refund', 'two']);
});

it('@Subscribe rejects a standard decorator call without metadata, and says how to compile', () => {
  const asStandardDecorator = Subscribe(orders) as unknown as (method: object, context: object) => void;
  const method = (): Outcome => success();

  expect(() => asStandardDecorator(method, { kind: 'method', name: 'charge' })).toThrow(
    /"experimentalDecorators": true/,
  );
  expect(Object.hasOwn(Function, HANDLER_CLASS)).toBe(false);
});

it('a static @Subscribe method is recorded on its own class, so that the runtime can reject it', () => {
  class Odd {
    static charge(): Outcome {
      return success();
    }
  }
  const onStatic = Subscribe(orders) as unknown as (target: object, name: string, descriptor: object) => void;
  onStatic(Odd, 'charge', {});

  expect(sourcesOf(Odd)).toEqual([['charge', orders]]);
  expect(Object.hasOwn(Function, HANDLER_CLASS)).toBe(false);
});

describe('Handler(options)(Class), after standard decorators have recorded the methods', () => {
  function declareClass() {
    const metadata = {};
    class Billing {
      charge(): Outcome {
        return success();
      }
    }
    const context = { kind: 'method', name: 'charge', static: false, private: false, metadata };
    Reflect.apply(Subscribe(orders), undefined, [success, context]);
    return Object.defineProperty(Billing, Reflect.get(Symbol, 'metadata') as symbol, { value: metadata });
  }

  it('finds the methods in the metadata of the class', () => {
    const Billing = declareClass();

    Handler({ subscription: 'billing' })(Billing);

    expect(sourcesOf(Billing)).toEqual([['charge', orders]]);
  });

  /** Any standard decorator gives a subclass metadata that inherits from its parent's. */
  function decoratedSubclassOf(Billing: ReturnType<typeof declareClass>) {
    const key = Reflect.get(Symbol, 'metadata') as symbol;
    const metadata = Object.create(Reflect.get(Billing, key) as object) as object;
    return { Regional: Object.defineProperty(class extends Billing {}, key, { value: metadata }), metadata };
  }

  it.each([
    { name: "inherits the parent's decorator", expected: orders },
    { name: 'inherits a subscription that was applied to the parent', applied: refunds, expected: refunds },
    { name: 'replaces such a subscription with its own', applied: refunds, own: orders, expected: orders },
  ])('a decorated subclass $name', ({ applied, own, expected }) => {
    const Billing = declareClass();
    if (applied) Reflect.apply(Subscribe(applied), undefined, [Billing.prototype, 'charge', {}]);
    const { Regional, metadata } = decoratedSubclassOf(Billing);
    if (own) {
      Reflect.apply(Subscribe(own), undefined, [
        success,
        { kind: 'method', name: 'charge', static: false, private: false, metadata },
      ]);
    }

    Handler({ subscription: 'billing' })(Regional);

    expect(sourcesOf(Regional)).toEqual([['charge', expected]]);
  });

  it("a decorated subclass inherits the parent's decorator beside a subscription of another method", () => {
    const Billing = declareClass();
    Reflect.apply(Subscribe(refunds), undefined, [Billing.prototype, 'refund', {}]);
    const { Regional } = decoratedSubclassOf(Billing);

    Handler({ subscription: 'billing' })(Regional);

    expect(sourcesOf(Regional)).toEqual([
      ['refund', refunds],
      ['charge', orders],
    ]);
  });

  it('keeps a subscription that was applied to the class itself, also in a subclass', () => {
    const Billing = declareClass();
    Reflect.apply(Subscribe(refunds), undefined, [Billing.prototype, 'charge', {}]);
    class Regional extends Billing {}

    for (const each of [Regional, Billing]) Handler({ subscription: 'billing' })(each);

    for (const each of [Regional, Billing]) expect(sourcesOf(each)).toEqual([['charge', refunds]]);
  });
});
