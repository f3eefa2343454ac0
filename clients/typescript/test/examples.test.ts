// The program of docs/typescript.md and examples/live-page, which `run` has put in this directory.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { readFileSync } from "node:fs";
import { get, type IncomingMessage } from "node:http";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { connect } from "pontoon-client";
import { collect, env } from "./support.js";

test("the manual's program prints what the manual says, and exits", () => {
  const output = execFileSync(process.execPath, ["manual.mjs"], { timeout: 60_000 }).toString();
  assert.notEqual(output, "");
  assert.equal(output, readFileSync("manual.txt", "utf8"));
});

async function* rows(events: IncomingMessage): AsyncGenerator<unknown, void> {
  for await (const line of createInterface(events)) {
    if (line.startsWith("data:")) yield JSON.parse(line.slice("data:".length));
  }
}

test("the live page gets the poll, each vote, and the writes of other programs", async (t) => {
  const db = connect(env("PLAIN"));
  await db.put("poll/Phở", "2");
  const args = ["dist/server.js", "--addr", env("PLAIN"), "--port", "0"];
  const server = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
  t.after(() => server.kill());
  const [line = ""] = await collect(createInterface(server.stdout), 1);
  const port = /^Open http:\/\/127\.0\.0\.1:(\d+)$/.exec(line)?.[1] ?? assert.fail(line);
  const url = `http://127.0.0.1:${port}`;
  const vote = async (choice: string) =>
    (await fetch(`${url}/vote?choice=${choice}`, { method: "POST" })).status;

  assert.match(await (await fetch(url)).text(), /new EventSource\("events"\)/);
  const events = await new Promise<IncomingMessage>((resolve) => get(`${url}/events`, resolve));
  const updates = rows(events);
  assert.deepEqual((await updates.next()).value, [["Phở", "2"]]);
  assert.deepEqual(await Promise.all(["Phở", "Phở", ""].map(vote)), [204, 204, 400]);
  await db.delete("poll/Phở");
  assert.deepEqual(await collect(updates, 3), [[["Phở", "3"]], [["Phở", "4"]], [["Phở", null]]]);
  events.destroy();
});
