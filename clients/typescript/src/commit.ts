// Sends a commit, and settles its outcome if the response leaves a doubt.

import { toJson } from "./bytes.js";
import { UnknownOutcomeError } from "./errors.js";
import type { Identity } from "./snapshot.js";
import { isRefusal, type Transport } from "./transport.js";

type Outcome = { committed: true; commit_ts: string } | { committed: false };

/** `key` is one of the written keys. After any error but UnknownOutcomeError, nothing is applied. */
export async function commit(
  transport: Transport,
  request: Identity,
  key: Buffer,
): Promise<bigint> {
  try {
    return BigInt((await transport.once<{ commit_ts: string }>("commit", request)).commit_ts);
  } catch (error) {
    if (isRefusal(error)) throw error;
    const commitTs = await outcome(transport, request.commit_id, key);
    if (commitTs === undefined) throw error;
    return commitTs;
  }
}

/** The commit's timestamp, or undefined if it was not applied and never will be. */
export async function outcome(
  transport: Transport,
  id: string,
  key: Buffer,
): Promise<bigint | undefined> {
  try {
    const answer = await transport.call<Outcome>("outcome", { commit_id: id, key: toJson(key) });
    return answer.committed ? BigInt(answer.commit_ts) : undefined;
  } catch (cause) {
    // The cause may be retryable, as `too_old` is, but the transaction must not run again.
    throw new UnknownOutcomeError(id, key, cause);
  }
}
