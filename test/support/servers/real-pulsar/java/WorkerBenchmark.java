// A hand-written consumer loop with the Java client's default options: it parses, validates and acknowledges orders.
// Arguments: service URL, topic, messages before timing starts, and the length of a round in milliseconds.
// Each input line is the size of the backlog. Each output line has elapsed nanoseconds, CPU nanoseconds and messages.
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.sun.management.OperatingSystemMXBean;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.management.ManagementFactory;
import java.util.UUID;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.SubscriptionType;

public final class WorkerBenchmark {
    private static final OperatingSystemMXBean PROCESS =
        (OperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean();
    private static final ObjectMapper JSON = new ObjectMapper();
    private static final int MESSAGES_PER_TIME_CHECK = 50;

    public static void main(String[] args) throws Exception {
        PrintStream answers = System.out;
        System.setOut(System.err);
        try (PulsarClient client = PulsarClient.builder().serviceUrl(args[0]).build()) {
            BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                answers.println(round(client, args, Integer.parseInt(line)));
                answers.flush();
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static String round(PulsarClient client, String[] args, int backlog) throws Exception {
        int leadIn = Integer.parseInt(args[2]);
        long roundNs = Long.parseLong(args[3]) * 1_000_000;
        try (Consumer<byte[]> consumer = client.newConsumer()
                .topic(args[1])
                .subscriptionName(UUID.randomUUID().toString())
                .subscriptionType(SubscriptionType.Shared)
                .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest)
                .subscribe()) {
            consume(consumer, leadIn);
            long cpuStart = PROCESS.getProcessCpuTime();
            long start = System.nanoTime();
            int timed = 0;
            while (leadIn + timed < backlog && System.nanoTime() - start < roundNs) {
                consume(consumer, MESSAGES_PER_TIME_CHECK);
                timed += MESSAGES_PER_TIME_CHECK;
            }
            return (System.nanoTime() - start) + " " + (PROCESS.getProcessCpuTime() - cpuStart) + " " + timed;
        }
    }

    private static void consume(Consumer<byte[]> consumer, int count) throws Exception {
        for (int i = 0; i < count; i++) {
            Message<byte[]> message = consumer.receive();
            JsonNode order = JSON.readTree(message.getData());
            if (!order.path("id").isTextual() || !order.path("cents").isNumber() || !order.path("note").isTextual()) {
                throw new IllegalStateException("invalid order: " + order);
            }
            consumer.acknowledgeAsync(message);
        }
    }
}
