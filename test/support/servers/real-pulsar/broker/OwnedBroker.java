// A standalone broker that exits when its standard input closes, so it cannot outlive its parent process. With the
// property "outlives", it runs until its settings file is removed instead.

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Optional;
import org.apache.pulsar.PulsarStandaloneStarter;
import org.apache.pulsar.metadata.api.MetadataStore;
import org.apache.pulsar.metadata.api.MetadataStoreConfig;
import org.apache.pulsar.metadata.api.MetadataStoreFactory;

public final class OwnedBroker {
    public static void main(String[] args) throws Exception {
        // Watches the settings file, because the broker recreates a deleted folder.
        Path settings = Path.of(System.getProperty("pulsework.folder"), "standalone.conf");
        boolean outlivesOwner = Boolean.getBoolean("pulsework.outlives");
        Thread watch = new Thread(() -> endWith(settings, outlivesOwner), "owner-watch");
        watch.setDaemon(true);
        watch.start();
        unregisterKilledBookie(settings.resolveSibling("metadata"));
        PulsarStandaloneStarter.main(args);
    }

    // A bookie that replaces its old registration can mistake that deletion for the loss of the new one. It then
    // deletes and creates the registration without end, and uses a whole core.
    private static void unregisterKilledBookie(Path metadata) throws Exception {
        if (!Files.exists(metadata.resolve("CURRENT"))) return;
        MetadataStoreConfig config = MetadataStoreConfig.builder().build();
        try (MetadataStore store = MetadataStoreFactory.create("rocksdb://" + metadata, config)) {
            for (String name : store.getChildren("/ledgers/available").get()) {
                if (!name.equals("readonly")) store.delete("/ledgers/available/" + name, Optional.empty()).get();
            }
        }
    }

    private static void endWith(Path settings, boolean outlivesOwner) {
        try {
            if (outlivesOwner) {
                while (Files.exists(settings)) Thread.sleep(2_000);
            } else {
                while (System.in.read() != -1) continue;
            }
        } catch (Exception error) {
            error.printStackTrace();
        }
        Runtime.getRuntime().halt(1);
    }
}
