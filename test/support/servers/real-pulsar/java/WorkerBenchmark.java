// Hand-written consumer loops with the Java client's default options. Each parses and validates orders, and then
// acknowledges them, publishes a copy first, or does both in a transaction. See the constructor for the arguments.
// Each input line is the size of the backlog. Each output line has elapsed nanoseconds, CPU nanoseconds and messages.
import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.sun.management.OperatingSystemMXBean;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.management.ManagementFactory;
import java.util.ArrayList;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.SubscriptionType;
import org.apache.pulsar.client.api.TypedMessageBuilder;
import org.apache.pulsar.client.api.transaction.Transaction;

public final class WorkerBenchmark {
    private static final OperatingSystemMXBean PROCESS =
        (OperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean();
    private static final ObjectMapper JSON = new ObjectMapper();

    private final String job;
    private final String topic;
    private final long leadInNs;
    private final long roundNs;
    /** The messages of one transaction. The time is checked after this many messages in every job. */
    private final int groupSize;
    private final int maxInFlight;
    /** Whether each output has its order's id as its key. */
    private final boolean isKeyed;
    private final Semaphore inFlight;
    private final PulsarClient client;
    private final Producer<byte[]> producer;

    private WorkerBenchmark(String[] args) throws Exception {
        job = args[0];
        boolean isTransactional = job.equals("transactional");
        client = PulsarClient.builder().serviceUrl(args[1]).enableTransaction(isTransactional).build();
        topic = args[2];
        producer = job.equals("acknowledge") ? null : client.newProducer().topic(args[3]).create();
        leadInNs = Long.parseLong(args[4]) * 1_000_000;
        roundNs = Long.parseLong(args[5]) * 1_000_000;
        int maxPublishes = Integer.parseInt(args[6]);
        groupSize = Integer.parseInt(args[7]);
        int maxTransactions = Integer.parseInt(args[8]);
        isKeyed = Boolean.parseBoolean(args[9]);
        maxInFlight = isTransactional ? maxTransactions : maxPublishes;
        inFlight = new Semaphore(maxInFlight);
    }

    public static void main(String[] args) throws Exception {
        PrintStream answers = System.out;
        System.setOut(System.err);
        try {
            WorkerBenchmark benchmark = new WorkerBenchmark(args);
            BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                answers.println(benchmark.round(Integer.parseInt(line)));
                answers.flush();
            }
        } finally {
            Runtime.getRuntime().halt(0);
        }
    }

    private String round(int backlog) throws Exception {
        try (Consumer<byte[]> consumer = client.newConsumer()
                .topic(topic)
                .subscriptionName(UUID.randomUUID().toString())
                .subscriptionType(SubscriptionType.Shared)
                .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest)
                .subscribe()) {
            consumeGroup(consumer);
            int untimed = groupSize;
            long leadInStart = System.nanoTime();
            for (; untimed < backlog / 2 && System.nanoTime() - leadInStart < leadInNs; untimed += groupSize) {
                consumeGroup(consumer);
            }
            long cpuStart = PROCESS.getProcessCpuTime();
            long start = System.nanoTime();
            int timed = 0;
            while (untimed + timed < backlog && System.nanoTime() - start < roundNs) {
                consumeGroup(consumer);
                timed += groupSize;
            }
            String result = (System.nanoTime() - start) + " " + (PROCESS.getProcessCpuTime() - cpuStart) + " " + timed;
            inFlight.acquire(maxInFlight);
            inFlight.release(maxInFlight);
            return result;
        }
    }

    private void consumeGroup(Consumer<byte[]> consumer) throws Exception {
        if (job.equals("transactional")) {
            commitGroup(consumer);
            return;
        }
        for (int i = 0; i < groupSize; i++) {
            Message<byte[]> message = consumer.receive();
            JsonNode order = validated(JSON.readTree(message.getData()));
            if (producer == null) {
                consumer.acknowledgeAsync(message);
                continue;
            }
            inFlight.acquire();
            releaseAfter(send(producer.newMessage(), order).thenRun(() -> consumer.acknowledgeAsync(message)));
        }
    }

    private void commitGroup(Consumer<byte[]> consumer) throws Exception {
        List<MessageId> ids = new ArrayList<>();
        List<JsonNode> outputs = new ArrayList<>();
        for (int i = 0; i < groupSize; i++) {
            Message<byte[]> message = consumer.receive();
            ids.add(message.getMessageId());
            outputs.add(validated(JSON.readTree(message.getData())));
        }
        inFlight.acquire();
        releaseAfter(client.newTransaction().withTransactionTimeout(1, TimeUnit.MINUTES).build()
            .thenCompose(transaction -> publish(transaction, outputs)
                .thenCompose(published -> consumer.acknowledgeAsync(ids, transaction))
                .thenCompose(acknowledged -> transaction.commit())));
    }

    private CompletableFuture<Void> publish(Transaction transaction, List<JsonNode> outputs) {
        return CompletableFuture.allOf(outputs.stream()
            .map(output -> send(producer.newMessage(transaction), output))
            .toArray(CompletableFuture[]::new));
    }

    private CompletableFuture<MessageId> send(TypedMessageBuilder<byte[]> message, JsonNode order) {
        if (isKeyed) message.key(order.path("id").textValue());
        return message.value(encode(order)).sendAsync();
    }

    /** A failed call ends the program, because its round would not have done the job. */
    private void releaseAfter(CompletableFuture<?> call) {
        call.whenComplete((result, error) -> {
            if (error != null) {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
            inFlight.release();
        });
    }

    private static byte[] encode(JsonNode order) {
        try {
            return JSON.writeValueAsBytes(validated(order));
        } catch (JsonProcessingException error) {
            throw new IllegalStateException(error);
        }
    }

    private static JsonNode validated(JsonNode order) {
        if (!order.path("id").isTextual() || !order.path("cents").isNumber() || !order.path("note").isTextual()) {
            throw new IllegalStateException("invalid order: " + order);
        }
        return order;
    }
}
