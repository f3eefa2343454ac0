// Prints the failures, and the summary line that the gate reads.

import type { TestEvent } from "node:test/reporters";
import { inspect } from "node:util";

export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  let passed = 0;
  let failed = 0;
  for await (const { type, data } of events) {
    if (type === "test:stderr" || (type === "test:diagnostic" && data.file))
      yield `${data.message.trimEnd()}\n`;
    if (type === "test:pass") passed++;
    if (type === "test:fail") {
      failed++;
      yield `FAILED ${data.name}\n${inspect(data.details.error.cause)}\n`;
    }
  }
  yield `typescript: ${passed} passed, ${failed} failed\n`;
}
