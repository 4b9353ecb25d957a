import com.rabbitmq.client.*;
import java.io.*;
import java.net.Socket;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

/**
 * Fixed-rate loads for the three protocols. A request is sent when it is due, even if earlier ones are not
 * acknowledged yet, and its latency counts from that time. Any refused or lost request ends the program.
 *
 * Runs one command per input line, and prints DONE after each:
 * "connect REDIS_PORT KAFKA_PORT AMQP_PORT", "run SECONDS NAME=RATE...", "gc" and "close".
 */
public class StackLoad {
    static final String HOST = "127.0.0.1";
    static final int TIMEOUT_S = 120;
    static final byte[] BODY = new byte[1024];

    public static void main(String[] unused) throws Exception {
        var loads = new HashMap<String, Load>();
        new Random(1).nextBytes(BODY);
        try {
            for (var in = new Scanner(System.in); in.hasNextLine(); System.out.println("DONE"))
                execute(loads, in.nextLine().split(" "));
        } catch (Exception error) {
            fail(error);
        }
        System.exit(0);
    }

    static void execute(Map<String, Load> loads, String[] words) throws Exception {
        switch (words[0]) {
            case "connect" -> {
                loads.put("Redis", new RedisLoad(Integer.parseInt(words[1])));
                loads.put("Kafka", new KafkaLoad(Integer.parseInt(words[2])));
                loads.put("AMQP", new AmqpLoad(Integer.parseInt(words[3])));
            }
            case "run" -> {
                var threads = new ArrayList<Thread>();
                for (String word : List.of(words).subList(2, words.length)) {
                    String name = word.split("=")[0];
                    int rate = Integer.parseInt(word.split("=")[1]);
                    threads.add(start(() -> loads.get(name).run(name, rate, Double.parseDouble(words[1]))));
                }
                for (Thread thread : threads)
                    thread.join();
            }
            case "gc" -> System.gc();
            case "close" -> {
                for (Load load : loads.values())
                    load.close();
            }
            default -> throw new IllegalArgumentException(words[0]);
        }
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    interface Task {
        void run() throws Exception;
    }

    static Thread start(Task task) {
        var thread = new Thread(() -> {
            try {
                task.run();
            } catch (Exception error) {
                fail(error);
            }
        });
        thread.start();
        return thread;
    }

    abstract static class Load {
        final Semaphore consumed = new Semaphore(0);

        abstract void send(int number, Runnable acknowledged) throws Exception;

        abstract void close() throws Exception;

        /** Prints p50, p99 and p99.9 in milliseconds. */
        void run(String name, int rate, double seconds) throws Exception {
            var latencies = new long[(int) Math.ceil(rate * seconds)];
            var pending = new CountDownLatch(latencies.length);
            long start = System.nanoTime();
            for (int i = 0; i < latencies.length; i++) {
                int number = i;
                long due = start + i * 1_000_000_000L / rate;
                while (System.nanoTime() < due)
                    LockSupport.parkNanos(due - System.nanoTime());
                send(number, () -> {
                    latencies[number] = System.nanoTime() - due;
                    pending.countDown();
                });
            }
            if (!pending.await(TIMEOUT_S, TimeUnit.SECONDS))
                throw new TimeoutException(name + ": " + pending.getCount() + " were not acknowledged");
            if (!consumed.tryAcquire(latencies.length, TIMEOUT_S, TimeUnit.SECONDS))
                throw new TimeoutException(name + ": only " + consumed.availablePermits() + " were consumed");
            Arrays.sort(latencies);
            var line = new StringBuilder("latency " + name);
            for (long permille : new long[] {500, 990, 999})
                line.append(" ").append(latencies[(int) ((latencies.length * permille - 1) / 1000)] / 1e6);
            System.out.println(line);
        }
    }

    /** SETs of 100 bytes on one connection. */
    static class RedisLoad extends Load {
        static final String VALUE = "x".repeat(100);
        final Queue<Runnable> pending = new ConcurrentLinkedQueue<>();
        final Socket socket;
        final Thread reader;

        RedisLoad(int port) throws Exception {
            socket = new Socket(HOST, port);
            socket.setTcpNoDelay(true);
            var replies = new BufferedReader(new InputStreamReader(socket.getInputStream()));
            reader = start(() -> {
                for (String reply; (reply = replies.readLine()) != null; consumed.release()) {
                    if (!reply.equals("+OK"))
                        throw new IOException(reply);
                    pending.remove().run();
                }
            });
        }

        void send(int number, Runnable acknowledged) throws Exception {
            String command = "*3\r\n$3\r\nSET\r\n$9\r\nkey:" + (10_000 + number % 50_000) + "\r\n$100\r\n";
            pending.add(acknowledged);
            socket.getOutputStream().write((command + VALUE + "\r\n").getBytes());
        }

        void close() throws Exception {
            socket.shutdownOutput();
            reader.join();
            socket.close();
        }
    }

    /** Keyed records on 12 partitions, with one consumer and default client settings. */
    static class KafkaLoad extends Load {
        static final String TOPIC = "events";
        final Producer<String, byte[]> producer;
        final Thread reader;
        volatile boolean closing;

        KafkaLoad(int port) throws Exception {
            var config = new HashMap<String, Object>(Map.of("bootstrap.servers", HOST + ":" + port));
            try (Admin admin = Admin.create(config)) {
                while (admin.describeCluster().nodes().get().size() < 3)
                    Thread.sleep(100);
                admin.createTopics(List.of(new NewTopic(TOPIC, 12, (short) 3))).all().get();
            }
            producer = new KafkaProducer<>(config, new StringSerializer(), new ByteArraySerializer());
            config.putAll(Map.of("group.id", "readers", "auto.offset.reset", "earliest"));
            reader = start(() -> {
                try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new ByteBufferDeserializer())) {
                    consumer.subscribe(List.of(TOPIC));
                    while (!closing)
                        consumed.release(consumer.poll(Duration.ofMillis(500)).count());
                }
            });
        }

        void send(int number, Runnable acknowledged) {
            producer.send(new ProducerRecord<>(TOPIC, "key-" + number, BODY), (metadata, error) -> {
                if (error != null)
                    fail(error);
                acknowledged.run();
            });
        }

        void close() throws Exception {
            closing = true;
            producer.close();
            reader.join();
        }
    }

    /** Confirmed messages on ten quorum queues, with a consumer that acknowledges each. */
    static class AmqpLoad extends Load {
        static final int QUEUES = 10;
        final NavigableMap<Long, Runnable> pending = new ConcurrentSkipListMap<>();
        final Channel publisher, consumer;

        AmqpLoad(int port) throws Exception {
            var factory = new ConnectionFactory();
            factory.setHost(HOST);
            factory.setPort(port);
            factory.setAutomaticRecoveryEnabled(false);
            consumer = factory.newConnection().createChannel();
            consumer.basicQos(100);
            for (int i = 0; i < QUEUES; i++) {
                consumer.queueDeclare("q" + i, true, false, false, Map.of("x-queue-type", "quorum"));
                consumer.basicConsume("q" + i, (tag, delivery) -> {
                    consumer.basicAck(delivery.getEnvelope().getDeliveryTag(), false);
                    consumed.release();
                }, (String tag) -> fail(new IOException("a consumer was cancelled")));
            }
            publisher = factory.newConnection().createChannel();
            publisher.confirmSelect();
            publisher.addConfirmListener((tag, multiple) -> {
                var confirmed = pending.subMap(multiple ? 0 : tag, true, tag, true);
                confirmed.values().forEach(Runnable::run);
                confirmed.clear();
            }, (tag, multiple) -> fail(new IOException("a message was nacked")));
        }

        void send(int number, Runnable acknowledged) throws Exception {
            pending.put(publisher.getNextPublishSeqNo(), acknowledged);
            publisher.basicPublish("", "q" + number % QUEUES, MessageProperties.MINIMAL_PERSISTENT_BASIC, BODY);
        }

        void close() throws Exception {
            publisher.getConnection().close();
            consumer.getConnection().close();
        }
    }
}
