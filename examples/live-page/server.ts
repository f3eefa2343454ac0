// A poll that updates itself: votes are transactions, and each open page follows a watch.

import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { parseArgs } from "node:util";
import { type Change, connect } from "pontoon-client";

const PREFIX = "poll/";

const { values: flags } = parseArgs({
  options: { addr: { type: "string" }, port: { type: "string", default: "8080" } },
});
const db = connect(flags.addr);
const page = await readFile(new URL("../index.html", import.meta.url));

async function vote(choice: string): Promise<void> {
  await db.transact(async (tx) => {
    const votes = BigInt((await tx.get(PREFIX + choice)) ?? 0);
    tx.put(PREFIX + choice, String(votes + 1n));
  });
}

/** The whole poll, and then its changes. Scan and watch share a timestamp, so nothing is missed. */
async function* updates(signal: AbortSignal): AsyncGenerator<[string, Change[]]> {
  while (!signal.aborted) {
    const at = await db.now();
    const all = [];
    for await (const [key, value] of db.scan({ prefix: PREFIX, at })) all.push({ key, value });
    yield ["snapshot", all];
    for await (const event of await db.watch(PREFIX, { from: at, signal })) {
      if (event.type === "reset") break;
      yield ["commit", event.changes];
    }
  }
}

async function stream(response: ServerResponse): Promise<void> {
  const closed = new AbortController();
  const { signal } = closed;
  response.on("close", () => closed.abort());
  response.writeHead(200, { "content-type": "text/event-stream", "cache-control": "no-store" });
  for await (const [type, changes] of updates(signal)) {
    const rows = changes.map(({ key, value }) => [key.slice(PREFIX.length), value ?? null]);
    const hasRoom = response.write(`event: ${type}\ndata: ${JSON.stringify(rows)}\n\n`);
    if (!hasRoom) await once(response, "drain", { signal });
  }
}

async function route(request: IncomingMessage, response: ServerResponse): Promise<void> {
  const url = new URL(request.url ?? "/", "http://localhost");
  const choice = url.searchParams.get("choice")?.trim();
  const reply = (status: number, body: string | Buffer = "", type = "text/plain") => {
    response.writeHead(status, { "content-type": `${type}; charset=utf-8` }).end(body);
  };
  switch (`${request.method} ${url.pathname}`) {
    case "GET /":
      reply(200, page, "text/html");
      break;
    case "GET /events":
      await stream(response);
      break;
    case "POST /vote":
      if (choice && choice.length <= 40) await vote(choice).then(() => reply(204));
      else reply(400, "A choice has 1 to 40 characters.");
      break;
    default:
      reply(404, "Not found.");
  }
}

const server = createServer((request, response) => {
  route(request, response).catch((error: unknown) => {
    console.error(`${request.url}: ${String(error)}`);
    // A browser reopens an event stream that has ended.
    if (response.headersSent) response.end();
    else response.writeHead(500, { "content-type": "text/plain" }).end(String(error));
  });
});
await once(server.listen(Number(flags.port), "127.0.0.1"), "listening");
console.log(`Open http://127.0.0.1:${(server.address() as AddressInfo).port}`);
