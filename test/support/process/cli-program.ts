// The `pulsework` program for one bundle. A config cannot import from a bundle, so it finds the API in a global.
import { defineHandler, fatal, success } from '../../../src/index.js';
import { openTelemetry } from '../../../src/otel.js';

Object.assign(globalThis, { pulsework: { defineHandler, fatal, openTelemetry, success } });
await import('../../../src/tools/cli/bin.js');
