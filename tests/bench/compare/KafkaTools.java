import java.util.*;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.TopicPartition;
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
                case "create" -> create(args[0], args[1]);
                case "delete" -> delete(args[0], args[1]);
                case "count" -> System.out.println("records: " + count(args[0], args[1]));
                default -> throw new IllegalArgumentException(words[0]);
            }
        }
    }

    /** Returns when every partition has a leader that answers. */
    static void create(String address, String topic) throws Exception {
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
            admin.createTopics(List.of(new NewTopic(topic, Optional.of(PARTITIONS), Optional.empty()))).all().get();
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

    /** Returns 0 while the topic does not exist. */
    static long count(String address, String topic) throws Exception {
        Admin admin = ADMINS.computeIfAbsent(address, a -> Admin.create(Map.<String, Object>of("bootstrap.servers", a)));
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
