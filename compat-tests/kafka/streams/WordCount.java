import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Materialized;

/** Counts the words of the topic "lines", and writes each step to "counts". Arguments: brokers, directory, protocol. */
public class WordCount {
    static void enableStandbys(String brokers) throws Exception {
        try (Admin admin = Admin.create(Map.of("bootstrap.servers", brokers))) {
            var group = new ConfigResource(ConfigResource.Type.valueOf("GROUP"), "word-count");
            var set = new AlterConfigOp(new ConfigEntry("streams.num.standby.replicas", "1"), AlterConfigOp.OpType.SET);
            admin.incrementalAlterConfigs(Map.of(group, List.of(set))).all().get();
        }
    }

    public static void main(String[] args) throws Exception {
        Properties settings = new Properties();
        settings.put("application.id", "word-count");
        settings.put("bootstrap.servers", args[0]);
        settings.put("state.dir", args[1]);
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        settings.put("statestore.cache.max.bytes", 0);
        settings.put("transaction.timeout.ms", 40000);
        settings.put("commit.interval.ms", 500);
        if (args[2].equals("streams")) {
            enableStandbys(args[0]);
            settings.put("group.protocol", "streams");
            settings.put("application.server", Path.of(args[1]).getFileName() + ":1");
        } else {
            settings.put("consumer.session.timeout.ms", 6000);
            settings.put("consumer.heartbeat.interval.ms", 1000);
        }
        settings.put("topic.segment.ms", 1000);
        settings.put("topic.min.cleanable.dirty.ratio", 0);

        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("lines")
            .flatMapValues(line -> Arrays.asList(line.split(" ")))
            .groupBy((key, word) -> word)
            .count(Materialized.as("counts"))
            .toStream()
            .mapValues((word, count) -> word + " " + count)
            .to("counts");
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setStateListener((now, before) -> System.out.println(now));
        streams.setUncaughtExceptionHandler(e -> {
            e.printStackTrace();
            Runtime.getRuntime().halt(1);
            return null;
        });
        streams.start();
        while (args[2].equals("streams")) {
            Thread.sleep(1000);
            if (streams.state() == KafkaStreams.State.RUNNING) {
                var owner = streams.queryMetadataForKey("counts", "word0", Serdes.String().serializer());
                System.out.print(owner == null || owner.standbyHosts().isEmpty() ? "" : "found a standby\n");
            }
        }
    }
}
