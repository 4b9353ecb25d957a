// Takes over the keys of a running Redis on port 6380, with a cut-over that a program decides.
import com.google.gson.JsonParser;
import redis.clients.jedis.RedisClient;

void main() throws Exception {
    var address = "127.0.0.1:6380";
    var move = new ProcessBuilder("gomsgctl", "--json", "import", "redis", address).start();
    move.errorReader().lines().filter(line -> line.contains("from now on")).findFirst().orElseThrow();
    try (var old = RedisClient.create("redis://" + address);
         var client = RedisClient.create("redis://127.0.0.1:6379")) {
        old.set("user:2", "Grace"); // the last write there

        new ProcessBuilder("sh", "-c", "kill -INT " + move.pid()).start();
        var table = JsonParser.parseReader(move.inputReader()).getAsJsonArray();
        if (move.waitFor() != 0)
            throw new IllegalStateException("the two sides differ: " + table);
        var all = table.get(table.size() - 1).getAsJsonObject();
        IO.println(all.get("there") + " keys, and " + client.get("user:2"));
    }
}
