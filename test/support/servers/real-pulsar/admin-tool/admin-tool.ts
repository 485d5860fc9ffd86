// The real `pulsar-admin` command.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { classPathOf } from '../artifacts.js';

/** Writes `pulsar-admin` into a folder, and downloads its jars unless they are cached. It calls `PULSAR_ADMIN_URL`. */
export async function installAdminTool(folder: string): Promise<void> {
  const classPath = await classPathOf(fileURLToPath(new URL('pom.xml', import.meta.url)));
  const settings = join(folder, 'client.conf');
  writeFileSync(settings, '');
  const script = [
    '#!/bin/sh',
    `exec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xmx256m --enable-native-access=ALL-UNNAMED \\`,
    `  -Dslf4j.internal.verbosity=ERROR -cp '${classPath}' \\`,
    `  org.apache.pulsar.admin.cli.PulsarAdminTool '${settings}' --admin-url "\${PULSAR_ADMIN_URL:?}" "$@"`,
    '',
  ];
  writeFileSync(join(folder, 'pulsar-admin'), script.join('\n'), { mode: 0o755 });
}
