// Loads a topic into a TableView of the Java client. Each line of standard input is a JSON request with "id", "url" and
// "topic". Each line of standard output has that "id", and the keys and values as "ok".
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Map;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.TableView;

public final class TableViewPeer {
    public static void main(String[] args) throws Exception {
        ObjectMapper json = new ObjectMapper();
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            JsonNode request = json.readTree(line);
            Map<String, String> values = load(request.get("url").asText(), request.get("topic").asText());
            System.out.println(json.writeValueAsString(Map.of("id", request.get("id"), "ok", values)));
        }
        Runtime.getRuntime().halt(0);
    }

    private static Map<String, String> load(String url, String topic) throws Exception {
        try (PulsarClient client = PulsarClient.builder().serviceUrl(url).build();
            TableView<byte[]> view = client.newTableView(Schema.BYTES).topic(topic).create()) {
            Map<String, String> values = new HashMap<>();
            view.forEach((key, value) -> values.put(key, new String(value, StandardCharsets.UTF_8)));
            return values;
        }
    }
}
