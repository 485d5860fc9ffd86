// The official Java client, which publishes the campaign's inputs and reads its results. auditor.ts drives it with JSON lines.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.MessageId;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Reader;
import org.apache.pulsar.client.api.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.SubscriptionType;
import org.apache.pulsar.client.api.transaction.Transaction;

public final class Auditor {
    private static final ObjectMapper JSON = new ObjectMapper();

    private final String serviceUrl;
    private final PulsarClient client;
    private final Map<String, Producer<byte[]>> producers = new HashMap<>();
    private final BlockingQueue<Object> sightings = new LinkedBlockingQueue<>();
    private final ScheduledExecutorService sampler = Executors.newSingleThreadScheduledExecutor();

    private Auditor(String serviceUrl) throws Exception {
        this.serviceUrl = serviceUrl;
        // Short timeouts: the auditor must recover before the workers, or its own delay would look like their stall.
        client = PulsarClient.builder().serviceUrl(serviceUrl)
            .keepAliveInterval(4, TimeUnit.SECONDS)
            .connectionTimeout(4, TimeUnit.SECONDS)
            .maxBackoffInterval(2, TimeUnit.SECONDS)
            .build();
    }

    public static void main(String[] args) throws Exception {
        Auditor auditor = new Auditor(args[0]);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            JsonNode request = JSON.readTree(line);
            Map<String, Object> response = new HashMap<>(Map.of("id", request.get("id")));
            try {
                response.put("ok", auditor.perform(request));
            } catch (Exception error) {
                response.put("error", Map.of("kind", error.getClass().getSimpleName(), "message", "" + error.getMessage()));
            }
            System.out.println(JSON.writeValueAsString(response));
        }
        Runtime.getRuntime().halt(0);
    }

    private Object perform(JsonNode request) throws Exception {
        String topic = request.path("topic").asText();
        List<Object> results = new ArrayList<>();
        switch (request.get("command").asText()) {
            case "send" -> send(topic, request.get("key").asText(), request.get("value").asText());
            case "watch" -> watch(topic);
            case "poll" -> sightings.drainTo(results);
            case "read" -> read(topic, results);
            case "try-transaction" -> tryTransaction(topic, results);
            default -> throw new IllegalArgumentException("unknown command: " + request.get("command"));
        }
        return results;
    }

    /** Without a send timeout, the client resends in order until the broker confirms. */
    private void send(String topic, String key, String value) throws Exception {
        if (!producers.containsKey(topic)) {
            producers.put(topic, client.newProducer().topic(topic).enableBatching(false).sendTimeout(0, TimeUnit.SECONDS).create());
        }
        producers.get(topic).newMessage().key(key).value(value.getBytes(StandardCharsets.UTF_8)).sendAsync()
            .thenRun(() -> sighted(topic, value, System.currentTimeMillis()));
    }

    private void watch(String topic) throws Exception {
        for (String partition : client.getPartitionsForTopic(topic, true).get()) {
            ConsumerOutage outage = new ConsumerOutage();
            Consumer<byte[]> watcher = client.newConsumer().topic(partition).subscriptionName("auditor")
                .subscriptionType(SubscriptionType.Shared)
                .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest)
                .messageListener((consumer, message) -> {
                    sighted(topic, text(message), outage.arrivalMs(message.getPublishTime(), System.currentTimeMillis()));
                    consumer.acknowledgeAsync(message);
                })
                .subscribe();
            sampler.scheduleAtFixedRate(
                () -> outage.sample(watcher.isConnected(), watcher::getLastMessageIdsAsync, System.currentTimeMillis()),
                0, 200, TimeUnit.MILLISECONDS);
        }
    }

    private void tryTransaction(String partition, List<Object> errors) throws Exception {
        try (PulsarClient own = PulsarClient.builder().serviceUrl(serviceUrl).enableTransaction(true).build()) {
            Producer<byte[]> producer = own.newProducer().topic(partition).sendTimeout(0, TimeUnit.SECONDS).create();
            Transaction transaction = own.newTransaction().build().get();
            try {
                producer.newMessage(transaction).value(new byte[0]).sendAsync().get(30, TimeUnit.SECONDS);
            } catch (Exception error) {
                errors.add("transaction " + transaction.getTxnID() + ": " + error);
            }
            producer.close();
            transaction.abort().exceptionally(error -> null).get(); // If the abort fails, the transaction times out.
        }
    }

    private void sighted(String topic, String value, long atMs) {
        sightings.add(Map.of("topic", topic, "value", value, "atMs", atMs));
    }

    /** Reads up to an end marker, because hasMessageAvailable() also counts aborted messages and ignores open transactions. */
    private void read(String partition, List<Object> messages) throws Exception {
        try (Producer<byte[]> producer = client.newProducer().topic(partition).enableBatching(false).create();
                Reader<byte[]> reader = client.newReader().topic(partition).startMessageId(MessageId.earliest).create()) {
            producer.newMessage().property("end", "true").value(new byte[0]).send();
            while (true) {
                Message<byte[]> message = reader.readNext(60, TimeUnit.SECONDS);
                if (message == null) throw new IllegalStateException(partition + " did not deliver its end marker");
                if (message.hasProperty("end")) return;
                messages.add(Map.of("id", message.getMessageId().toString(), "value", text(message),
                    "producer", message.getProducerName(), "sequenceId", message.getSequenceId(),
                    "publishedAtMs", message.getPublishTime(), "properties", message.getProperties()));
            }
        }
    }

    private static String text(Message<byte[]> message) {
        return new String(message.getData(), StandardCharsets.UTF_8);
    }
}
