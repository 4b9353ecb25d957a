// Takes over the keys of a running Redis on port 6380, with a cut-over that a program decides.
import { execFile } from "node:child_process";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { createClient } from "redis";

const OLD = "127.0.0.1:6380";
const move = promisify(execFile)("gomsgctl", ["--json", "import", "redis", OLD]);
const said = createInterface(move.child.stderr);
await new Promise((follows) => said.on("line", (line) => line.includes("from now on") && follows()));
const old = await createClient({ url: `redis://${OLD}` }).connect();
await old.set("user:2", "Grace"); // the last write there

move.child.kill("SIGINT");
const table = JSON.parse((await move).stdout); // throws unless both sides are equal
const client = await createClient({ url: "redis://127.0.0.1:6379" }).connect();
console.log(`${table.at(-1).there} keys, and ${await client.get("user:2")}`);
await Promise.all([old.close(), client.close()]);
