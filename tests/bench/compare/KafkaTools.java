import java.util.*;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.tools.*;

/** Runs one command per input line, and prints DONE after each. */
public class KafkaTools {
    static final int PARTITIONS = 6;
    static final Map<String, Admin> ADMINS = new HashMap<>();

    public static void main(String[] unused) throws Exception {
        for (var in = new Scanner(System.in); in.hasNextLine(); System.out.println("DONE")) {
            String[] words = in.nextLine().split(" "), args = Arrays.copyOfRange(words, 1, words.length);
            switch (words[0]) {
                case "produce" -> ProducerPerformance.main(args);
                case "consume" -> ConsumerPerformance.main(args);
                case "create" -> create(args[0], args[1], List.of(args).subList(2, args.length));
                case "send" -> send(args[0], args[1], Integer.parseInt(args[2]), Integer.parseInt(args[3]),
                    Integer.parseInt(args[4]), Boolean.parseBoolean(args[5]));
                case "start" -> System.out.println("offset: " + startOffset(args[0], args[1]));
                case "delete" -> delete(args[0], args[1]);
                case "count" -> System.out.println("records: " + count(args[0], args[1]));
                default -> throw new IllegalArgumentException(words[0]);
            }
        }
    }

    /** Returns when every partition has a leader that answers. */
    static void create(String address, String topic, List<String> settings) throws Exception {
        var configs = new HashMap<String, String>();
        settings.forEach(setting -> configs.put(setting.split("=")[0], setting.split("=")[1]));
        var request = new NewTopic(topic, Optional.of(PARTITIONS), Optional.empty()).configs(configs);
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
            admin.createTopics(List.of(request)).all().get();
            for (int ready = 0; ready < PARTITIONS; ) {
                try {
                    admin.listOffsets(Map.of(new TopicPartition(topic, ready), OffsetSpec.latest())).all().get();
                    ready++;
                } catch (ExecutionException notYet) {
                    Thread.sleep(50);
                }
            }
        }
    }

    /** Sends through several producers in turn. They divide the default buffer memory among them. */
    static void send(String address, String topic, int count, int size, int clients, boolean keyed) throws Exception {
        var config = Map.<String, Object>of("bootstrap.servers", address, "buffer.memory", (32L << 20) / clients);
        var producers = new ArrayList<Producer<String, byte[]>>();
        var failure = new AtomicReference<Exception>();
        var value = new byte[size];
        new Random(1).nextBytes(value);
        for (int i = 0; i < clients; i++)
            producers.add(new KafkaProducer<>(config, new StringSerializer(), new ByteArraySerializer()));
        producers.forEach(producer -> producer.partitionsFor(topic));
        long start = System.nanoTime();
        for (int i = 0; i < count; i++) {
            var record = new ProducerRecord<>(topic, keyed ? "key-" + i : null, value);
            producers.get(i % clients).send(record, (metadata, error) -> failure.compareAndSet(null, error));
        }
        producers.forEach(Producer::flush);
        double seconds = (System.nanoTime() - start) / 1e9;
        producers.forEach(Producer::close);
        if (failure.get() != null)
            throw failure.get();
        System.out.printf("sent %d at %f%n", count, count / seconds);
    }

    static Admin sharedAdmin(String address) {
        return ADMINS.computeIfAbsent(address, a -> Admin.create(Map.<String, Object>of("bootstrap.servers", a)));
    }

    static long startOffset(String address, String topic) throws Exception {
        var first = new TopicPartition(topic, 0);
        return sharedAdmin(address).listOffsets(Map.of(first, OffsetSpec.earliest())).all().get().get(first).offset();
    }

    /** Returns 0 while the topic does not exist. */
    static long count(String address, String topic) throws Exception {
        Admin admin = sharedAdmin(address);
        var ends = new HashMap<TopicPartition, OffsetSpec>();
        for (int i = 0; i < PARTITIONS; i++)
            ends.put(new TopicPartition(topic, i), OffsetSpec.latest());
        try {
            return admin.listOffsets(ends).all().get().values().stream().mapToLong(end -> end.offset()).sum();
        } catch (ExecutionException notYet) {
            return 0;
        }
    }

    static void delete(String address, String topic) throws Exception {
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
            admin.deleteTopics(List.of(topic)).all().get();
        }
    }
}
