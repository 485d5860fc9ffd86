// Writes and reads scalable topics with Java's V5 client. It answers JSON lines on standard input, and ends with it.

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
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.concurrent.LinkedBlockingQueue;
import org.apache.pulsar.client.api.v5.Message;
import org.apache.pulsar.client.api.v5.MessageId;
import org.apache.pulsar.client.api.v5.Producer;
import org.apache.pulsar.client.api.v5.PulsarClient;
import org.apache.pulsar.client.api.v5.QueueConsumer;
import org.apache.pulsar.client.api.v5.StreamConsumer;
import org.apache.pulsar.client.api.v5.config.BatchingPolicy;
import org.apache.pulsar.client.api.v5.config.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.v5.schema.Schema;

public final class ScalablePeer {
    private static final ObjectMapper JSON = new ObjectMapper();

    private final PulsarClient client;
    private final Map<String, Producer<byte[]>> producers = new HashMap<>();
    private final BlockingQueue<String> received = new LinkedBlockingQueue<>();
    /** Ids sort by segment and then by position. A successor has a higher segment id than its parents. */
    private final Map<MessageId, String> stored = new ConcurrentSkipListMap<>();

    private ScalablePeer(String serviceUrl) throws Exception {
        client = PulsarClient.builder().serviceUrl(serviceUrl).build();
    }

    public static void main(String[] args) throws Exception {
        ScalablePeer peer = new ScalablePeer(args[0]);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            JsonNode request = JSON.readTree(line);
            try {
                peer.perform(request).whenComplete((result, error) -> answer(request, result, error));
            } catch (Exception error) {
                answer(request, null, error);
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static void answer(JsonNode request, Object result, Throwable error) {
        Map<String, Object> response = new HashMap<>(Map.of("id", request.get("id")));
        if (error == null) response.put("ok", result);
        else response.put("error", Map.of("kind", error.getClass().getSimpleName(), "message", "" + error.getMessage()));
        System.out.println(JSON.valueToTree(response));
    }

    private CompletableFuture<?> perform(JsonNode request) throws Exception {
        String topic = request.path("topic").asText();
        List<String> values = new ArrayList<>();
        switch (request.get("command").asText()) {
            case "send" -> {
                byte[] value = request.get("value").asText().getBytes(StandardCharsets.UTF_8);
                return producerOf(topic).async().newMessage().key(request.get("key").asText()).value(value).send().thenApply(id -> true);
            }
            case "watch" -> watch(topic);
            case "poll" -> received.drainTo(values);
            case "scan" -> scan(topic, request.get("subscription").asText());
            case "stored" -> values.addAll(stored.values());
            default -> throw new IllegalArgumentException("unknown command " + request.get("command"));
        }
        return CompletableFuture.completedFuture(values);
    }

    /** Key_Shared dispatches a batch by its first key, so batches of several keys would lose their order. */
    private Producer<byte[]> producerOf(String topic) throws Exception {
        if (!producers.containsKey(topic))
            producers.put(topic, client.newProducer(Schema.bytes()).topic(topic).batchingPolicy(BatchingPolicy.ofDisabled()).create());
        return producers.get(topic);
    }

    /** A stream consumer receives each key in order, across splits and merges. */
    private void watch(String topic) throws Exception {
        StreamConsumer<byte[]> consumer = client.newStreamConsumer(Schema.bytes()).topic(topic).subscriptionName("audit")
            .subscriptionInitialPosition(SubscriptionInitialPosition.EARLIEST).subscribe();
        repeatInBackground(() -> {
            Message<byte[]> message = consumer.receive();
            received.add(new String(message.data(), StandardCharsets.UTF_8));
            consumer.acknowledgeCumulative(message.id());
        });
    }

    /** A queue consumer reads all segments at once, without waiting for the controller to assign them. */
    private void scan(String topic, String subscription) throws Exception {
        QueueConsumer<byte[]> consumer = client.newQueueConsumer(Schema.bytes()).topic(topic).subscriptionName(subscription)
            .subscriptionInitialPosition(SubscriptionInitialPosition.EARLIEST).subscribe();
        repeatInBackground(() -> {
            Message<byte[]> message = consumer.receive();
            stored.put(message.id(), new String(message.data(), StandardCharsets.UTF_8));
            consumer.acknowledge(message.id());
        });
    }

    private interface Step {
        void run() throws Exception;
    }

    private static void repeatInBackground(Step step) {
        new Thread(() -> {
            try {
                while (true) step.run();
            } catch (Exception error) {
                error.printStackTrace();
                Runtime.getRuntime().halt(1);
            }
        }).start();
    }
}
