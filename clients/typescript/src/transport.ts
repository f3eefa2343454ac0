// HTTP requests: credentials, timeouts, and what a failure means.

import { createSecureContext, type SecureContext } from "node:tls";
// Node's global fetch is this library too, but has no option for certificates.
import { Agent, fetch, type RequestInit, type Response } from "undici";
import { Backoff } from "./backoff.js";
import { checkInteger, checkOptions, MAX_TIMER_MS } from "./check.js";
import { Endpoints } from "./endpoints.js";
import { errorIn, InvalidError, PontoonError, TooLargeError, UnavailableError } from "./errors.js";

export interface ConnectOptions {
  user?: string | undefined;
  password?: string | undefined;
  /** The CA's certificate, in PEM. By default, the CAs that Node.js trusts. */
  ca?: string | Buffer | undefined;
  /** The client's certificate, in PEM. */
  cert?: string | Buffer | undefined;
  /** The private key of `cert`, in PEM. */
  key?: string | Buffer | undefined;
  keyspace?: string | undefined;
  /** How long a call keeps retrying; 30,000 by default. */
  timeoutMs?: number | undefined;
  /** How long one node may take to respond; by default its share of `timeoutMs`, at most 15,000. */
  requestTimeoutMs?: number | undefined;
}

/** A node hangs up on a longer body, which would look like an outage. */
const MAX_BODY_BYTES = 16 << 20;

/** A field of each route's response, to tell it from the JSON of another server. */
const FIELDS = { read: "snapshot", commit: "commit_ts", outcome: "committed" };
type Route = keyof typeof FIELDS;

const refusals = new WeakSet<Error>();

/** Whether the error proves that a commit was not applied. */
export function isRefusal(error: unknown): boolean {
  // Before a node said `unavailable`, a proxy may have sent a first copy to another node.
  return error instanceof Error && refusals.has(error) && !(error instanceof UnavailableError);
}

function refusal(error: PontoonError): PontoonError {
  refusals.add(error);
  return error;
}

export class Transport {
  readonly timeoutMs: number;
  readonly #requestTimeoutMs: number;
  readonly #endpoints: Endpoints;
  readonly #agent: Agent;
  readonly #headers: Record<string, string> = { "content-type": "application/json" };
  readonly #query: string[];
  #closed = false;

  constructor(addresses: string | readonly string[], options: ConnectOptions) {
    checkOptions(options, [
      "user",
      "password",
      "ca",
      "cert",
      "key",
      "keyspace",
      "timeoutMs",
      "requestTimeoutMs",
    ]);
    const { user, password, keyspace, timeoutMs = 30_000 } = options;
    const secureContext = tlsContext(options);
    this.#endpoints = new Endpoints(addresses, secureContext !== undefined);
    const { requestTimeoutMs = Math.min(15_000, this.#endpoints.share(timeoutMs)) } = options;
    this.timeoutMs = checkInteger("timeoutMs", timeoutMs, 1);
    this.#requestTimeoutMs = checkInteger("requestTimeoutMs", requestTimeoutMs, 1, MAX_TIMER_MS);
    if (user !== undefined || password !== undefined) this.#headers.authorization = basic(options);
    this.#query = keyspace === undefined ? [] : [`keyspace=${encodeURIComponent(keyspace)}`];
    this.#agent = new Agent({ connect: { secureContext }, headersTimeout: 0, bodyTimeout: 0 });
  }

  get closed(): boolean {
    return this.#closed;
  }

  async close(): Promise<void> {
    this.#closed = true;
    await this.#agent.destroy();
  }

  /** Sends a request that is safe to repeat, until a node serves it or the timeout has passed. */
  async call<T>(route: "read" | "outcome", request: object): Promise<T> {
    const backoff = new Backoff(this.timeoutMs);
    for (;;) {
      try {
        return await this.once<T>(route, request);
      } catch (error) {
        if (!(error instanceof UnavailableError)) throw error;
        await backoff.wait(error);
      }
    }
  }

  async once<T>(route: Route, request: object): Promise<T> {
    if (this.#closed) throw refusal(new InvalidError("the database is closed"));
    const body = JSON.stringify(request);
    if (Buffer.byteLength(body) > MAX_BODY_BYTES) {
      throw refusal(new TooLargeError(`the ${route} request exceeds ${MAX_BODY_BYTES} bytes`));
    }
    const url = this.#endpoints.current;
    const abort = new AbortController();
    try {
      const sent = this.#fetch(url, route, [], { method: "POST", body, signal: abort.signal });
      const document = await within(this.#requestTimeoutMs, abort, sent.then(readJson));
      if (document instanceof Object && FIELDS[route] in document) return document as T;
      throw new UnavailableError(`${url}: the response is not from Pontoon's HTTP API`);
    } catch (error) {
      throw this.#failed(url, error);
    }
  }

  /** One watch connection, read by `parse`. It always ends with an error, as watches have no end. */
  async *watch<T>(
    query: string[],
    idleMs: number,
    signal: AbortSignal | undefined,
    parse: (chunk: Uint8Array) => Iterable<T>,
  ): AsyncGenerator<T, void> {
    const url = this.#endpoints.current;
    const abort = new AbortController();
    const stop = () => abort.abort();
    signal?.addEventListener("abort", stop);
    try {
      const sent = this.#fetch(url, "watch", query, { signal: abort.signal });
      const reader = (await within(this.#requestTimeoutMs, abort, sent)).body?.getReader();
      for (;;) {
        // Only the wait for the node is timed, so a slow consumer keeps its connection.
        const chunk = reader && (await within(idleMs, abort, reader.read()));
        if (!chunk || chunk.done) throw new UnavailableError(`${url}: the watch was closed`);
        yield* parse(chunk.value as Uint8Array);
      }
    } catch (error) {
      throw signal?.aborted ? error : this.#failed(url, error);
    } finally {
      signal?.removeEventListener("abort", stop);
      stop();
    }
  }

  async #fetch(url: string, route: string, query: string[], init: RequestInit): Promise<Response> {
    const search = [...this.#query, ...query].join("&");
    const response = await fetch(`${url}/api/v1/${route}${search && "?"}${search}`, {
      ...init,
      headers: this.#headers,
      dispatcher: this.#agent,
      redirect: "manual",
    });
    this.#endpoints.reached(url, response.ok);
    if (response.ok) return response;
    const error = errorIn(await readJson(response));
    throw error ? refusal(error) : proxyError(url, response);
  }

  #failed(url: string, cause: unknown): PontoonError {
    const error = cause instanceof PontoonError ? cause : this.#endpoints.explain(url, cause);
    if (!isRefusal(error)) this.#endpoints.leave(url);
    return error instanceof UnavailableError ? this.#endpoints.summarize(url, error) : error;
  }
}

/** Aborts the request unless `step` of it is done in time. */
async function within<T>(ms: number, request: AbortController, step: Promise<T>): Promise<T> {
  const timer = setTimeout(() => request.abort(new Error(`no response within ${ms} ms`)), ms);
  try {
    return await step;
  } finally {
    clearTimeout(timer);
  }
}

async function readJson(response: Response): Promise<unknown> {
  const text = await response.text();
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function proxyError(url: string, { status, statusText }: Response): PontoonError {
  const message = `${url}: HTTP ${status} ${statusText}, not from Pontoon's HTTP API`;
  if (status >= 500 || status === 408 || status === 429) return new UnavailableError(message);
  return status === 413 ? new TooLargeError(message) : new PontoonError(message);
}

function basic({ user, password }: ConnectOptions): string {
  if (user === undefined || password === undefined) {
    throw new InvalidError("user and password must be given together");
  }
  if (user.includes(":")) throw new InvalidError("a user with a colon needs a certificate");
  return `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`;
}

function tlsContext({ ca, cert, key }: ConnectOptions): SecureContext | undefined {
  if ((ca ?? cert ?? key) === undefined) return undefined;
  for (const [name, pem] of Object.entries({ ca, cert, key })) {
    if (pem !== undefined && !pem.includes("-----BEGIN")) {
      throw new InvalidError(`${name} must be the contents of a PEM file`);
    }
  }
  if (!cert !== !key) throw new InvalidError("cert and key must be given together");
  try {
    return createSecureContext({ ca, cert, key });
  } catch (cause) {
    throw new InvalidError("cert or key is damaged, or they do not match", { cause });
  }
}
