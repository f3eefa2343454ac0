/** The base class of this package's errors. */
export class PontoonError extends Error {
  override readonly name = this.constructor.name;
  /** A stable name for the kind of error, as in the HTTP API. */
  readonly code: string = "failed";
  /** Nothing was written, and the transaction may succeed if it is run again from its start. */
  readonly retryable: boolean = false;
}

/** An argument or a request is malformed. */
export class InvalidError extends PontoonError {
  override readonly code = "invalid";
}

/** Credentials are missing or wrong. */
export class UnauthenticatedError extends PontoonError {
  override readonly code = "unauthenticated";
}

/** A permission is missing. */
export class DeniedError extends PontoonError {
  override readonly code = "denied";
}

/** Another transaction was faster. */
export class ConflictError extends PontoonError {
  override readonly code = "conflict";
  override readonly retryable = true;
}

/** The timestamp is below the GC safe point. */
export class TooOldError extends PontoonError {
  override readonly code = "too_old";
  override readonly retryable = true;
}

/** A limit is exceeded. */
export class TooLargeError extends PontoonError {
  override readonly code = "too_large";
}

/** No node could serve the request in time. Nothing was written. */
export class UnavailableError extends PontoonError {
  override readonly code = "unavailable";
  override readonly retryable = true;
}

/** The TLS handshake failed at every address. */
export class TlsError extends PontoonError {
  override readonly code = "tls";
}

/** The commit may or may not be applied. `Database.outcome` can ask again later. */
export class UnknownOutcomeError extends PontoonError {
  override readonly code = "unknown_outcome";

  constructor(
    readonly commitId: string,
    readonly key: Uint8Array,
    cause: unknown,
  ) {
    super(`commit ${commitId} may or may not be applied: ${String(cause)}`, { cause });
  }
}

const CLASSES = new Map<string, typeof PontoonError>([
  ["invalid", InvalidError],
  ["unauthenticated", UnauthenticatedError],
  ["denied", DeniedError],
  ["conflict", ConflictError],
  ["too_old", TooOldError],
  ["too_large", TooLargeError],
  ["unavailable", UnavailableError],
  // `commit` settles every UnavailableError before the application sees it.
  ["unknown_outcome", UnavailableError],
]);

/** The error in a JSON document, or undefined if it does not have the form of the API's errors. */
export function errorIn(document: unknown): PontoonError | undefined {
  const { error } = (document ?? {}) as { error?: Record<string, unknown> };
  const { code, message, retryable } = error ?? {};
  if (typeof code !== "string" || typeof message !== "string" || typeof retryable !== "boolean") {
    return undefined;
  }
  const Class = CLASSES.get(code);
  return Class ? new Class(message) : Object.assign(new PontoonError(message), { code, retryable });
}
