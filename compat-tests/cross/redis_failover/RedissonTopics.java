// Redisson with a sharded topic per lane (see run). A write also publishes, and counts once the listener has it.
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.LongConsumer;

public class RedissonTopics extends RedissonKeys {
    private final BlockingQueue<Long> received = new LinkedBlockingQueue<>();

    RedissonTopics(String[] args) {
        super(args);
        for (String lane : lanes)
            client.getShardedTopic(lane).addListener(Long.class, (channel, n) -> received.add(n));
    }

    @Override
    void write(long n) {
        String lane = lanes[(int)(n % lanes.length)];
        super.write(n);
        client.getShardedTopic(lane).publish(n);
        try {
            for (Long got; (got = received.poll(1, TimeUnit.SECONDS)) != null;)
                if (got == n)
                    return;
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
        throw new IllegalStateException("no message on topic " + lane);
    }

    // The subscriptions must also survive the topology scan that follows the last fault.
    @Override
    void read(long count, LongConsumer found) {
        long scanMs = client.getConfig().useClusterServers().getScanInterval();
        long end = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(scanMs + 1000);
        for (long n = count; n < count + lanes.length || System.nanoTime() < end; n++)
            write(n);
        super.read(count, found);
    }

    public static void main(String[] args) throws Exception {
        new RedissonTopics(args).run();
    }
}
