#!/usr/bin/env node
// The `pulsework` program.
import { statSync } from 'node:fs';
import process from 'node:process';
import { fileURLToPath } from 'node:url';
import { systemProcessSignals } from '../system/process-signals.js';
import { EXIT } from './exit-codes.js';
import { importModule } from './import-module.js';
import { main } from './main.js';

const { env, stdin, stdout, stderr } = process;
if (statSync('.env', { throwIfNoEntry: false })?.isFile() === true) process.loadEnvFile();

stdout.on('error', (error: NodeJS.ErrnoException) => {
  // A reader such as `head` has closed the pipe.
  if (error.code === 'EPIPE') process.exit(EXIT.interrupted);
  throw error;
});

const program = fileURLToPath(import.meta.url);
const host = { cwd: process.cwd(), env, stdin, stdout, stderr, signals: systemProcessSignals, program, importModule };
const exitCode = await main(process.argv.slice(2), host);
await Promise.all([stdout, stderr].map((stream) => new Promise((resolve) => stream.write('', resolve))));
// The application's config may have opened pools or timers that would keep the process alive.
process.exit(exitCode);
