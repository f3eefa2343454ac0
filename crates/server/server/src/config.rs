//! Node configuration and its defaults: one struct, read from one file and overridden by flags.
//!
//! ```text
//!   file ── own keys ─────────────────────────────▶ Config ──┐
//!        ├─ keys of TiKV and PD ───────────────────▶          ├─▶ Setup
//!        ├─ the cluster's settings, the log ─────────────────┘
//!        └─ all others ────────────────────────────▶ a warning, or an error
//! ```

// By name: the other public items of crate `config` are for its siblings, and may change.
pub use ::config::{
    ApiVersionName, ByteSize, Config, ConfigError, CoprocessorConfig, Cores, GcConfig, GcLifeTime,
    Ignored, Interval, LoadConfig, MemoryLimit, PlacementConfig, RaftConfig, RaftstoreConfig,
    SecurityConfig, ServerConfig, Setup, StorageConfig, Variables, listen_address,
};
