// Serves the remote steps on the topic "payments", as payments.py does.
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import org.apache.pulsar.client.api.Consumer;
import org.apache.pulsar.client.api.Message;
import org.apache.pulsar.client.api.Producer;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.SubscriptionInitialPosition;
import org.apache.pulsar.client.api.SubscriptionType;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;
import tools.jackson.databind.node.ObjectNode;

public final class Payments {
  private static final JsonMapper JSON = new JsonMapper();

  private final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
  private final Map<String, Producer<byte[]>> producers = new HashMap<>();
  private final PulsarClient client;

  private Payments(PulsarClient client) {
    this.client = client;
  }

  static void main() throws Exception {
    String namespace = System.getenv().getOrDefault("PULSEWORK_NAMESPACE", "public/default");
    PulsarClient client = PulsarClient.builder().serviceUrl(System.getenv("PULSAR_URL")).build();
    Consumer<byte[]> consumer = client.newConsumer()
        .topic("persistent://" + namespace + "/payments")
        .subscriptionName("payments")
        .subscriptionType(SubscriptionType.Shared)
        .subscriptionInitialPosition(SubscriptionInitialPosition.Earliest)
        .subscribe();
    Payments payments = new Payments(client);
    while (true) {
      Message<byte[]> message = consumer.receive();
      try {
        payments.serve(message);
        consumer.acknowledge(message);
      } catch (IOException | RuntimeException error) {
        // The bank may have charged the card, so a failure reply would be wrong.
        error.printStackTrace();
        consumer.negativeAcknowledge(message);
      }
    }
  }

  private void serve(Message<byte[]> message) throws IOException, InterruptedException {
    JsonNode step = JSON.readTree(message.getProperty("pulsework-workflow-step"));
    String key = step.get("idempotencyKey").asString();

    if (step.path("wantsReceipt").asBoolean(false) && !isExpired(message, step)) {
      reply(step, "begun", error("Receipt", "the handler has begun").put("hasBegun", true).put("onlyFor", "receipt"));
    }
    // The request can expire while the broker confirms the receipt.
    if (isExpired(message, step)) {
      reply(step, "expired", error("Error", "the request has expired").put("isExpired", true).put("onlyFor", key));
      return;
    }

    HttpRequest request = HttpRequest.newBuilder(URI.create(System.getenv("BANK_URL")))
        .header("Idempotency-Key", key)
        .timeout(Duration.ofSeconds(30))
        .POST(HttpRequest.BodyPublishers.ofByteArray(message.getData()))
        .build();
    HttpResponse<String> response = http.send(request, HttpResponse.BodyHandlers.ofString());
    switch (response.statusCode()) {
      case 200 -> reply(step, "done", JSON.createObjectNode().set("value", JSON.readTree(response.body())));
      case 402 -> reply(step, "done", error("Declined", "card declined").put("retry", false));
      default -> throw new IOException("the bank answered " + response.statusCode());
    }
  }

  private static boolean isExpired(Message<byte[]> message, JsonNode step) {
    long ageMs = System.currentTimeMillis() - message.getPublishTime();
    return step.has("expiresAfterMs") && ageMs > step.get("expiresAfterMs").asLong();
  }

  private static ObjectNode error(String name, String message) {
    ObjectNode payload = JSON.createObjectNode();
    payload.putObject("error").put("name", name).put("message", message);
    return payload;
  }

  /** Returns once the broker has confirmed the event. */
  private void reply(JsonNode step, String prefix, ObjectNode payload) throws IOException {
    String eventId = prefix;
    for (String name : new String[] {"run", "at", "attempt"}) {
      payload.set(name, step.get(name));
      eventId += "/" + step.get(name).asString();
    }
    String id = step.get("id").asString();
    ObjectNode event = JSON.createObjectNode().put("v", 1).put("id", id).put("kind", "step-done");
    event.put("eventId", eventId).set("payload", payload);
    producer(step.get("replyTo").asString()).newMessage().key(id).value(JSON.writeValueAsBytes(event)).send();
  }

  private Producer<byte[]> producer(String topic) throws IOException {
    if (!producers.containsKey(topic)) {
      producers.put(topic, client.newProducer().topic(topic).enableBatching(false).create());
    }
    return producers.get(topic);
  }
}
