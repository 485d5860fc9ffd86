// Installs the Pulsar versions and clients that the integration tests would otherwise download when they first need them.
import { install } from '../test/support/servers/real-pulsar/cluster/versions.js';
import { installJavaPeers, installPythonPeers } from '../test/support/servers/real-pulsar/install-peers.js';

await installJavaPeers();
await installPythonPeers();
await install('5.0.2');
