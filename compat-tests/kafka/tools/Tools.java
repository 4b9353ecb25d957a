// Kafka's tools and consumers in one JVM. Reads a command a line, its words separated by tabs, and
// answers with what it printed and then a line "=== CODE".
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.InvocationTargetException;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentSkipListMap;
import org.apache.kafka.clients.consumer.AcknowledgeType;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.common.utils.internals.Exit;

public class Tools {
    static final Map<TopicPartition, String> owners = new ConcurrentHashMap<>();
    static final Map<String, Member> members = new ConcurrentHashMap<>();
    static final Map<String, String> shared = new ConcurrentSkipListMap<>(); // value: its delivery counts
    static volatile String wrong = "";

    static class Ended extends Error {
        final int code;

        Ended(int code) {
            this.code = code;
        }
    }

    static class Member extends Thread implements ConsumerRebalanceListener {
        final String[] words; // start, name, servers, group, protocol, topic or ^pattern
        volatile boolean stop;

        Member(String[] words) {
            this.words = words;
            setDaemon(true);
        }

        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            for (TopicPartition p : partitions) {
                if (owners.put(p, words[1]) != null) {
                    wrong += p + " has two members\n";
                }
            }
        }

        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            partitions.forEach(owners::remove);
        }

        public void run() {
            Map<String, Object> config = new java.util.HashMap<>(Map.of("bootstrap.servers", words[2], "group.id", words[3],
                    "group.protocol", words[4], "client.id", words[1], "auto.offset.reset", "earliest"));
            if (words[4].equals("classic")) {
                config.put("heartbeat.interval.ms", "300");
            }
            try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
                if (words[5].startsWith("^")) {
                    consumer.subscribe(new SubscriptionPattern(words[5]), this);
                } else {
                    consumer.subscribe(List.of(words[5]), this);
                }
                while (!stop) {
                    if (!consumer.poll(Duration.ofMillis(200)).isEmpty()) {
                        consumer.commitAsync();
                    }
                }
            } catch (RuntimeException e) {
                wrong += e + "\n";
            }
        }
    }

    // A record's value says what is done with it. Words: share, name, servers, group, acquire mode, topic.
    static class Sharer extends Member {
        Sharer(String[] words) {
            super(words);
        }

        AcknowledgeType verdict(String value, String counts) {
            if (value.startsWith("never") || value.startsWith("twice") && counts.length() == 1) {
                return AcknowledgeType.RELEASE;
            }
            if (value.startsWith("slow") && counts.length() < 3) {
                return AcknowledgeType.RENEW;
            }
            return value.startsWith("bad") ? AcknowledgeType.REJECT : AcknowledgeType.ACCEPT;
        }

        public void run() {
            Map<String, Object> config = Map.of("bootstrap.servers", words[2], "group.id", words[3], "client.id", words[1],
                    "share.acknowledgement.mode", "explicit", "share.acquire.mode", words[4], "max.poll.records", "50");
            try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of(words[5]));
                for (int polls = 0; !stop; polls++) {
                    for (var record : consumer.poll(Duration.ofMillis(200))) {
                        String counts = shared.merge(record.value(), "" + record.deliveryCount().get(), String::concat);
                        consumer.acknowledge(record, verdict(record.value(), counts));
                    }
                    if (polls % 2 == 0) { // else they go with the next fetch
                        consumer.commitSync();
                    }
                }
            } catch (RuntimeException e) {
                wrong += e + "\n";
            }
        }
    }

    // Writes the number of its commits to every partition, aborts every third transaction, and reads the numbers
    // back meanwhile. Words: transact, name, servers, topic.
    static class Transactor extends Member {
        static volatile int commits;

        Transactor(String[] words) {
            super(words);
        }

        void read(KafkaConsumer<String, String> consumer, int[] next) {
            for (var record : consumer.poll(Duration.ofMillis(20))) {
                if (!record.value().equals("" + next[record.partition()]++)) {
                    throw new IllegalStateException("unexpected " + record);
                }
            }
        }

        public void run() {
            Map<String, Object> config = Map.of("bootstrap.servers", words[2], "transactional.id", words[1],
                    "isolation.level", "read_committed", "auto.offset.reset", "none");
            try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
                    var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
                var partitions = producer.partitionsFor(words[3]).stream()
                        .map(p -> new TopicPartition(p.topic(), p.partition())).toList();
                int[] next = new int[partitions.size()];
                consumer.assign(partitions);
                partitions.forEach(p -> consumer.seek(p, 0));
                producer.initTransactions();
                for (int round = 0; !stop; round++) {
                    String value = round % 3 == 2 ? "aborted" : "" + commits;
                    producer.beginTransaction();
                    partitions.forEach(p -> producer.send(new ProducerRecord<>(p.topic(), p.partition(), "", value)));
                    producer.flush();
                    read(consumer, next);
                    if (value.equals("aborted")) {
                        producer.abortTransaction();
                    } else {
                        producer.commitTransaction();
                        commits++;
                    }
                }
                for (int polls = 0; Arrays.stream(next).anyMatch(n -> n != commits); polls++) {
                    if (polls == 3000) {
                        throw new IllegalStateException("read " + Arrays.toString(next) + " of " + commits);
                    }
                    read(consumer, next);
                }
            } catch (RuntimeException e) {
                wrong += e + "\n";
            }
        }
    }

    static int run(String[] words) throws Exception {
        switch (words[0]) {
            case "start", "share" -> {
                members.put(words[1], words[0].equals("share") ? new Sharer(words) : new Member(words));
                members.get(words[1]).start();
            }
            case "transact" -> members.computeIfAbsent(words[1], name -> new Transactor(words)).start();
            case "commits" -> {
                System.out.println(wrong + Transactor.commits);
                return wrong.isEmpty() ? 0 : 1;
            }
            case "stop" -> {
                members.get(words[1]).stop = true;
                members.remove(words[1]).join();
            }
            case "shared" -> {
                System.out.print(wrong);
                shared.forEach((value, counts) -> System.out.println(value + " " + counts));
                return wrong.isEmpty() ? 0 : 1;
            }
            case "owners" -> {
                System.out.println(wrong + String.join(" ", owners.values()));
                return wrong.isEmpty() ? 0 : 1;
            }
            default -> {
                try {
                    var main = Class.forName("org.apache.kafka.tools." + words[0]).getMethod("main", String[].class);
                    main.invoke(null, (Object) Arrays.copyOfRange(words, 1, words.length));
                } catch (InvocationTargetException e) {
                    if (e.getCause() instanceof Ended ended) {
                        return ended.code;
                    }
                    e.getCause().printStackTrace();
                    return 1;
                }
            }
        }
        return 0;
    }

    public static void main(String[] args) throws Exception {
        Exit.setExitProcedure((code, message) -> {
            if (code != 0) { // with 0 a tool is at its end anyway
                throw new Ended(code);
            }
        });
        System.setErr(System.out);
        BufferedReader in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null;) {
            System.out.println("\n=== " + run(line.split("\t")));
        }
        Runtime.getRuntime().halt(0);
    }
}
