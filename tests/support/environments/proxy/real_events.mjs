// `serve` starts an HTTP/1.1 and an HTTP/2 server for each real event, and prints their ports.
// `call VERSION PORT` sends two uploads on one connection, and prints their outcomes.
import { once } from "node:events";
import http from "node:http";
import http2 from "node:http2";
import net from "node:net";
import { text } from "node:stream/consumers";

const afterBody = (act) => (request, response) => request.resume().on("end", () => act(response));
const events = {
  healthy: afterBody((response) => response.end("hello")),
  slow: afterBody((response) => setTimeout(() => response.end("hello"), 800)),
  hanging: afterBody(() => {}),
  overloaded: afterBody((response) => response.writeHead(429, { "retry-after": "2" }).end("später")),
  broken: afterBody((response) =>
    response.write("he", () => setTimeout(() => (response.stream?.destroy(new Error()) ?? response.socket.resetAndDestroy()), 50)),
  ),
};

async function listen(server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}

async function serve() {
  const reset = await listen(net.createServer((socket) => socket.once("data", () => socket.resetAndDestroy())));
  const ports = { resetting: { 1: reset, 2: reset } };
  for (const [name, handle] of Object.entries(events)) {
    // The idle timeout is shorter than the delay, and is not announced.
    const old = http.createServer({ keepAliveTimeout: 600, keepAliveTimeoutBuffer: 0 }, (request, response) =>
      handle(request, response.setHeader("connection", "keep-alive")),
    );
    ports[name] = { 1: await listen(old), 2: await listen(http2.createServer(handle)) };
  }
  console.log(JSON.stringify(ports));
}

async function call(version, port) {
  const agent = new http.Agent({ keepAlive: true });
  const session = version === "2" ? http2.connect(`http://127.0.0.1:${port}`).on("error", () => {}) : null;
  for (let number = 0; number < 2; number++) {
    try {
      const signal = AbortSignal.timeout(Number(process.env.TIMEOUT) * 1000);
      const request = session?.request({ ":method": "POST" }, { signal }) ?? http.request({ host: "127.0.0.1", port, agent, signal, method: "POST" });
      const [head] = await once(request.on("error", () => {}).end(Buffer.alloc(1000)), "response");
      const body = await text(session ? request : head);
      console.log(head.statusCode ?? head[":status"], (head.headers ?? head)["retry-after"], body, request.reusedSocket);
    } catch (error) {
      console.log(error.code, error.cause?.code);
      break;
    }
  }
  process.exit();
}

await { serve, call }[process.argv[2]](...process.argv.slice(3));
