/** The version in dead letters, telemetry and `--version`. `npm version` copies it from package.json. */
export const VERSION = '2.0.0';
