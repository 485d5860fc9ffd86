// One process of the test cluster: "storage PORT" runs ZooKeeper and a bookie, "broker FILE" runs a broker.
// The process exits when its standard input closes, so it cannot outlive the test.

import java.io.File;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.NetworkInterface;
import java.nio.charset.StandardCharsets;
import java.util.Optional;
import org.apache.bookkeeper.conf.ServerConfiguration;
import org.apache.pulsar.PulsarBrokerStarter;
import org.apache.pulsar.metadata.api.MetadataStore;
import org.apache.pulsar.metadata.api.MetadataStoreConfig;
import org.apache.pulsar.metadata.api.MetadataStoreFactory;
import org.apache.pulsar.metadata.bookkeeper.BKCluster;
import org.apache.zookeeper.server.ContainerManager;
import org.apache.zookeeper.server.ServerCnxnFactory;
import org.apache.zookeeper.server.ZooKeeperServer;

public final class ClusterNode {
    private static final String COORDINATOR_TOPIC =
        "/admin/partitioned-topics/pulsar/system/persistent/transaction_coordinator_assign";

    public static void main(String[] args) {
        Thread watch = new Thread(ClusterNode::exitWithOwner, "owner-watch");
        watch.setDaemon(true);
        watch.start();
        try {
            if (args[0].equals("storage")) runStorage(Integer.parseInt(args[1]));
            else PulsarBrokerStarter.main(new String[] {"--broker-conf", args[1]});
        } catch (Throwable error) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1); // ZooKeeper's threads would keep the process alive.
        }
    }

    private static void runStorage(int port) throws Exception {
        System.setProperty("zookeeper.forceSync", "no");
        File data = new File("zookeeper").getAbsoluteFile();
        var zooKeeper = new ZooKeeperServer(data, data, 2000) {
            // Like a production server, remove empty container nodes once a minute.
            void removeEmptyContainers() {
                new ContainerManager(getZKDatabase(), firstProcessor, 60_000, 10_000).start();
            }
        };
        ServerCnxnFactory.createFactory(new InetSocketAddress("127.0.0.1", port), 100).startup(zooKeeper);
        zooKeeper.removeEmptyContainers();
        String metadataUrl = "zk:127.0.0.1:" + port;

        ServerConfiguration bookie = new ServerConfiguration();
        bookie.setAllowLoopback(true);
        bookie.setListeningInterface(NetworkInterface.getByInetAddress(InetAddress.getLoopbackAddress()).getName());
        bookie.setAdvertisedAddress("127.0.0.1");
        bookie.setJournalSyncData(false);
        bookie.setProperty("nettyMaxFrameSizeBytes", 5_253_120);
        bookie.setProperty("dbStorage_writeCacheMaxSizeMb", 32);
        bookie.setProperty("dbStorage_readAheadCacheMaxSizeMb", 16);
        BKCluster.builder().baseServerConfiguration(bookie).metadataServiceUri(metadataUrl).numBookies(1)
            .dataDir(new File("bookie").getAbsolutePath()).build();

        // The admin API refuses to create the topic that assigns transaction coordinators.
        try (MetadataStore store = MetadataStoreFactory.create(metadataUrl, MetadataStoreConfig.builder().build())) {
            store.put(COORDINATOR_TOPIC, "{\"partitions\":4}".getBytes(StandardCharsets.UTF_8), Optional.empty()).get();
        }
        System.out.println("storage service is ready");
        Thread.currentThread().join();
    }

    private static void exitWithOwner() {
        try {
            while (System.in.read() != -1) continue;
        } catch (IOException error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(1);
    }
}
