import com.fasterxml.jackson.databind.ObjectMapper;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Submits a job and prints its id: java -cp 'libs/*' Submit.java JOB.json [KEY]
 *
 * <p>libs holds kafka-clients and jackson-databind, with what they need.
 */
class Submit {
    static final Duration PATIENCE = Duration.ofSeconds(60);

    public static void main(String[] args) throws Exception {
        Map<String, Object> kafka = new HashMap<>(Map.of("bootstrap.servers", System.getenv("CONVOY_KAFKA")));
        // The login of a local fleet, or of Compose.
        var options = new ObjectMapper().readTree(System.getenv().getOrDefault("CONVOY_KAFKA_OPTIONS", "{}"));
        if (options.path("sasl.mechanism").asText().equals("PLAIN")) {
            kafka.put("security.protocol", options.get("security.protocol").asText());
            kafka.put("sasl.mechanism", "PLAIN");
            kafka.put("sasl.jaas.config", String.format(
                    "org.apache.kafka.common.security.plain.PlainLoginModule required username=%s password=%s;",
                    options.get("sasl.username"), options.get("sasl.password")));
        }
        var submissions = System.getenv().getOrDefault("CONVOY_PREFIX", "convoy") + ".submissions";
        var job = Files.readString(Path.of(args[0]));
        var key = args.length > 1 ? args[1] : null;

        try (var answers = new KafkaConsumer<>(kafka, new StringDeserializer(), new StringDeserializer());
                var producer = new KafkaProducer<>(kafka, new StringSerializer(), new StringSerializer())) {
            // Read the answers from now on. Asking for the positions makes the client look up the ends.
            var partitions = answers.partitionsFor(submissions + ".answers").stream()
                    .map(info -> new TopicPartition(info.topic(), info.partition()))
                    .toList();
            answers.assign(partitions);
            answers.seekToEnd(partitions);
            partitions.forEach(answers::position);

            var sent = producer.send(new ProducerRecord<>(submissions, key, job)).get();
            var deadline = System.nanoTime() + PATIENCE.toNanos();
            while (System.nanoTime() < deadline) {
                for (var record : answers.poll(Duration.ofSeconds(1))) {
                    var answer = new ObjectMapper().readTree(record.value());
                    if (answer.get("partition").asInt() != sent.partition()
                            || answer.get("offset").asLong() != sent.offset()) {
                        continue;
                    }
                    if (answer.has("job_id")) {
                        System.out.println(answer.get("job_id").asText());
                        return;
                    }
                    System.err.printf(
                            "%s: %s. %s%n",
                            answer.get("field").asText(), answer.get("reason").asText(), answer.get("remedy").asText());
                    System.exit(1);
                }
            }
        }
        System.err.printf("No answer within %d s. Does a fleet run?%n", PATIENCE.toSeconds());
        System.exit(1);
    }
}
