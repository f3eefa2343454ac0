// The nodes' addresses, and failover between them.

import { InvalidError, type PontoonError, TlsError, UnavailableError } from "./errors.js";

const TLS_CODES = /CERT|UNABLE_TO_VERIFY|^ERR_SSL_.*(ALERT|WRONG_VERSION|PACKET_LENGTH)/;

export class Endpoints {
  readonly #urls: string[];
  readonly #tlsFailures = new Set<string>();
  /** The last failure of each address since a request last succeeded. */
  readonly #outage = new Map<string, { text: string; answered: boolean }>();
  #index = 0;

  constructor(addresses: string | readonly string[], tls: boolean) {
    const list = typeof addresses === "string" ? addresses.split(",") : addresses;
    if (list.length === 0) throw new InvalidError("at least one address is needed");
    this.#urls = [...new Set(list.map((address) => toUrl(address.trim(), tls)))];
  }

  get current(): string {
    return this.#urls[this.#index] as string;
  }

  /** One address's part of a timeout: nodes that hang must leave time for one that works. */
  share(timeoutMs: number): number {
    return Math.ceil(timeoutMs / (Math.floor(this.#urls.length / 2) + 1));
  }

  reached(url: string, served: boolean): void {
    this.#tlsFailures.delete(url);
    if (served) this.#outage.clear();
  }

  /** Names each address tried. Nodes' answers come first, since they know the cause. */
  summarize(url: string, { message, cause }: UnavailableError): UnavailableError {
    const answered = !message.startsWith(url);
    this.#outage.set(url, { text: answered ? `${url}: ${message}` : message, answered });
    const failures = [...this.#outage.values()].sort((a, b) => +b.answered - +a.answered);
    return new UnavailableError(failures.map((it) => it.text).join("; "), { cause });
  }

  /** Concurrent requests that fail at one address move on by one, not by one each. */
  leave(url: string): void {
    if (url === this.current) this.#index = (this.#index + 1) % this.#urls.length;
  }

  /** Explains a network error. One bad certificate is an outage, and all are a wrong setup. */
  explain(url: string, error: unknown): PontoonError {
    const cause = error instanceof Error ? (error.cause ?? error) : error;
    const { code = "", reason, message } = cause as Partial<Record<string, string>>;
    if (TLS_CODES.test(code)) this.#tlsFailures.add(url);
    else this.#tlsFailures.delete(url);
    const text = `${url}: ${reason ?? (message || code)}`;
    return this.#tlsFailures.size === this.#urls.length
      ? new TlsError(`TLS failed with ${text}`, { cause })
      : new UnavailableError(text, { cause });
  }
}

function toUrl(address: string, tls: boolean): string {
  if (address.includes("@")) {
    throw new InvalidError("an address cannot hold credentials: use the options user and password");
  }
  const text = address.includes("://") ? address : `${tls ? "https" : "http"}://${address}`;
  if (!/^https?:\/\/[^?#]+$/.test(text) || !URL.canParse(text)) {
    throw new InvalidError(`the address "${address}" is neither HOST:PORT nor an HTTP base URL`);
  }
  if (tls && text.startsWith("http:")) {
    throw new InvalidError(`certificates are given, but the address "${address}" has no TLS`);
  }
  return text.replace(/\/$/, "");
}
