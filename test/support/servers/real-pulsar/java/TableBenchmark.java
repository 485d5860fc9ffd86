// Times the load of a TableView whose values Jackson parses. Arguments: service URL, topic. Each line of standard input
// is the expected number of keys. Each line of standard output has the nanoseconds of wall time and of processor time.
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.ObjectReader;
import com.sun.management.OperatingSystemMXBean;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.lang.management.ManagementFactory;
import org.apache.pulsar.client.api.PulsarClient;
import org.apache.pulsar.client.api.Schema;
import org.apache.pulsar.client.api.TableView;
import org.apache.pulsar.common.schema.SchemaInfo;

public final class TableBenchmark {
    private static final OperatingSystemMXBean PROCESS =
        (OperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean();

    public static final class Price {
        public int cents;
        public String currency;
    }

    /** Schema.JSON would register a schema on the topic. */
    private static final class PriceSchema implements Schema<Price> {
        private final ObjectReader reader = new ObjectMapper().readerFor(Price.class);

        @Override
        public Price decode(byte[] bytes) {
            try {
                return reader.readValue(bytes);
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }

        @Override
        public byte[] encode(Price price) {
            throw new UnsupportedOperationException();
        }

        @Override
        public SchemaInfo getSchemaInfo() {
            return Schema.BYTES.getSchemaInfo();
        }

        @Override
        public Schema<Price> clone() {
            return this;
        }
    }

    public static void main(String[] args) throws Exception {
        PrintStream answers = System.out;
        System.setOut(System.err); // Standard output is for figures alone.
        try (PulsarClient client = PulsarClient.builder().serviceUrl(args[0]).build()) {
            BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
                answers.println(timeLoad(client, args[1], Integer.parseInt(line)));
                answers.flush();
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static String timeLoad(PulsarClient client, String topic, int keys) throws Exception {
        long cpuStart = PROCESS.getProcessCpuTime();
        long start = System.nanoTime();
        try (TableView<Price> view = client.newTableView(new PriceSchema()).topic(topic).create()) {
            String times = (System.nanoTime() - start) + " " + (PROCESS.getProcessCpuTime() - cpuStart);
            return view.size() == keys ? times : "only " + view.size() + " keys";
        }
    }
}
