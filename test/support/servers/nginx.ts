// Starts the machine's nginx as a reverse proxy on loopback, with its default buffering.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { freePorts } from './real-pulsar/free-ports.js';

export const NO_NGINX = 'nginx is not installed';

/** Returns the URL of a proxy that ends with the test. Without nginx, returns undefined, or throws if PULSEWORK_REQUIRE_NGINX is 1. */
export async function startNginx(upstreamPort: number): Promise<string | undefined> {
  const { PATH = '', PULSEWORK_REQUIRE_NGINX } = process.env;
  const binary = [...PATH.split(delimiter), '/usr/sbin'].map((folder) => join(folder, 'nginx')).find(existsSync);
  if (binary === undefined && PULSEWORK_REQUIRE_NGINX === '1') throw new Error(NO_NGINX);
  if (binary === undefined) return undefined;
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-nginx-'));
  const [port] = await freePorts(1);
  const tempPaths = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map((name) => `${name}_temp_path ${name};`);
  const config = `daemon off; master_process off; pid nginx.pid; events {}
    http {
      access_log off; ${tempPaths.join(' ')}
      server { listen 127.0.0.1:${port}; location / { proxy_pass http://127.0.0.1:${upstreamPort}; } }
    }`;
  writeFileSync(join(folder, 'nginx.conf'), config);
  const nginx = spawn(binary, ['-p', folder, '-c', 'nginx.conf', '-e', 'stderr'], {
    stdio: ['ignore', 'ignore', 'inherit'],
  });
  const exited = once(nginx, 'exit');
  onTestFinished(async () => {
    nginx.kill('SIGKILL');
    await exited;
    rmSync(folder, { recursive: true, force: true });
  });
  // nginx writes this file once it listens.
  await expect
    .poll(() => existsSync(join(folder, 'nginx.pid')) || nginx.exitCode !== null, { timeout: 60_000 })
    .toBe(true);
  if (nginx.exitCode !== null) throw new Error(`nginx exited with code ${nginx.exitCode}`);
  return `http://127.0.0.1:${port}`;
}
