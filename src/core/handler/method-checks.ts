// Types that check a user's function and, if it is wrong, name the cause in the first lines of the compiler's error. The
// compiler's own comparison of two functions puts the cause last.

/** The compiler prints this name as the expected type. The union keeps it from comparing members. */
export type ParameterMustAccept<Argument> =
  | (number & { readonly type: Argument })
  | (bigint & { readonly type: Argument });
export type MethodMustReturn<Result> = (number & { readonly type: Result }) | (bigint & { readonly type: Result });

type AnyFunction = (...args: never[]) => unknown;

/** Has `type: IfValid` if `Given` is an `Expected`. An index into it accepts generic code that cannot be checked yet. */
export type TypeCheckResult<Given, Expected extends AnyFunction, WrongResult, IfValid> = Given extends Expected
  ? { readonly type: IfValid }
  : Given extends FunctionWithSameArguments<Expected>
    ? { readonly type: WrongResult }
    : Given extends AnyFunction
      ? { readonly type: ParameterMustAccept<Parameters<Expected>[0]> }
      : { readonly type: 'expected a method or function' };

type FunctionWithSameArguments<Expected> = Expected extends (...args: infer Args) => unknown
  ? (...args: Args) => unknown
  : never;

export type MissingOutcomeMessage = 'a handler must return an outcome on every path, such as success()';

/** The second argument of a method decorator: the name with `experimentalDecorators`, otherwise the context. */
type PublicMethod = string | symbol | { readonly kind: 'method'; readonly static: false; readonly private: false };

/**
 * Decorates a public instance method, in both decorator modes. It is one signature, because overloads hide the cause.
 * @advanced
 */
export type CheckedDecorator<Expected extends AnyFunction, WrongResult = MissingOutcomeMessage> = <
  Target,
  Method = Target,
>(
  target: Target,
  name: TypeCheckResult<Method, Expected, WrongResult, NonStaticMethodCheck<Target>['type']>['type'],
  descriptor?: { readonly value?: Method },
) => void;

type NonStaticMethodCheck<Target> = Target extends abstract new (...args: never[]) => unknown
  ? { readonly type: 'the method must not be static' }
  : { readonly type: PublicMethod };
