// Times publishing with the Java client, as a baseline for the benchmarks. Arguments: service URL, topic, payload size
// in bytes, "batched" or "single", the maximum number of pending messages, and whether each message has its own key.
// Each input line is a number of messages. Each output line has the elapsed and CPU nanoseconds from the first send to
// the last receipt.
import com.sun.management.OperatingSystemMXBean;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.management.ManagementFactory;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;

public final class ProduceBenchmark {
    private static final OperatingSystemMXBean PROCESS =
        (OperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean();

    public static void main(String[] args) throws Exception {
        PrintStream answers = System.out;
        System.setOut(System.err); // Standard output is for figures alone.
        byte[] payload = new byte[Integer.parseInt(args[2])];
        boolean isKeyed = Boolean.parseBoolean(args[5]);
        try (PulsarClient client = PulsarClient.builder().serviceUrl(args[0]).build();
                Producer<byte[]> producer = client.newProducer()
                    .topic(args[1])
                    .enableBatching(args[3].equals("batched"))
                    .blockIfQueueFull(true)
                    .maxPendingMessages(Integer.parseInt(args[4]))
                    .create()) {
            BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                answers.println(timesFor(producer, payload, isKeyed, Integer.parseInt(line)));
                answers.flush();
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static String timesFor(Producer<byte[]> producer, byte[] payload, boolean isKeyed, int count) throws Exception {
        List<CompletableFuture<MessageId>> receipts = new ArrayList<>(count);
        long cpuStart = PROCESS.getProcessCpuTime();
        long start = System.nanoTime();
        for (int i = 0; i < count; i++) {
            receipts.add(isKeyed
                ? producer.newMessage().key("key-" + i).value(payload).sendAsync()
                : producer.sendAsync(payload));
        }
        producer.flush();
        for (CompletableFuture<MessageId> receipt : receipts) receipt.get();
        long wall = System.nanoTime() - start;
        return wall + " " + (PROCESS.getProcessCpuTime() - cpuStart);
    }
}
