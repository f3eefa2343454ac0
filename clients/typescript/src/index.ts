export type { Bytes } from "./bytes.js";
export { connect, type Database, type ReadOptions } from "./database.js";
export {
  ConflictError,
  DeniedError,
  InvalidError,
  PontoonError,
  TlsError,
  TooLargeError,
  TooOldError,
  UnauthenticatedError,
  UnavailableError,
  UnknownOutcomeError,
} from "./errors.js";
export type { ScanOptions } from "./scan.js";
export type { ManualTransaction, Transaction, TransactionOptions } from "./transaction.js";
export type { ConnectOptions } from "./transport.js";
export type { Change, Commit, Reset, WatchEvent, WatchOptions } from "./watch.js";
