// The Java side of the protocol that `run` describes.
import java.util.StringJoiner;

final class Driver {
    interface Operations {
        Object apply(String name, String a, String b) throws Exception;
    }

    static void received(String message) {
        IO.println("message " + message);
    }

    static String words(Object value) {
        if (!(value instanceof Iterable<?> items))
            return value == null ? "" : value.toString();
        var all = new StringJoiner(" ");
        items.forEach(item -> all.add(item.toString()));
        return all.toString();
    }

    static void serve(Operations operations) {
        IO.println("ok");
        for (String line; (line = IO.readln()) != null;) {
            String[] request = (line + "  ").split(" ", -1);
            try {
                IO.println("ok " + words(operations.apply(request[0], request[1], request[2])));
            } catch (Exception error) {
                IO.println("error " + error.toString().replace('\n', ' '));
            }
        }
        System.exit(0);
    }
}
