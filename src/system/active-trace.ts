// Reads the caller's trace context from the OpenTelemetry SDK that the process has registered. The API package is an
// optional peer, so this file does not import it.
import { sharedGlobal } from './shared-global.js';

/** All copies of `@opentelemetry/api` keep their providers in this global. */
const SHARED_API_KEY = Symbol.for('opentelemetry.js.api.1');

type Fields = Record<string, string>;

const FIELD_SETTER = {
  set(fields: Fields, name: string, value: string): void {
    fields[name] = value;
  },
};

interface OpenTelemetryGlobals {
  readonly trace?: unknown;
  readonly context?: { active(): unknown };
  readonly propagation?: { inject(context: unknown, fields: Fields, setter: typeof FIELD_SETTER): void };
}

export function openTelemetryGlobals(): OpenTelemetryGlobals | undefined {
  return sharedGlobal(SHARED_API_KEY) as OpenTelemetryGlobals | undefined;
}

/** Returns undefined without an SDK. @throws the errors of the propagator */
export function activeTraceProperties(): Readonly<Fields> | undefined {
  const globals = openTelemetryGlobals();
  if (globals?.context === undefined || globals.propagation === undefined) return undefined;
  const fields: Fields = {};
  globals.propagation.inject(globals.context.active(), fields, FIELD_SETTER);
  return fields;
}
