// Sets a key that expires in a minute, and reads it.
import { createClient } from "redis";

const client = await createClient({ url: "redis://127.0.0.1:6379" }).connect();
await client.setEx("greeting", 60, "hello from Node");
console.log(await client.get("greeting"));
await client.close();
