//! The examples below the help texts.

pub(crate) const PONTOON: &str = "Examples:
  pontoon start                             a node on ./pontoon-data, at 127.0.0.1:2379
  pontoon put hello world
  pontoon get hello
  pontoon import users.csv
  pontoon ctl health
  pontoon help import                       the flags and examples of a command";

pub(crate) const START: &str = "Examples:
  pontoon start --data-dir data --api-version 2
  pontoon start --listen 0.0.0.0:2379 --advertise db-2:2379 --join db-1:2379";

pub(crate) const DEV: &str = "Examples:
  pontoon dev --nodes 3
  pontoon dev --nodes 3 --api-version 2";

pub(crate) const CTL: &str = "Examples:
  pontoon ctl health
  pontoon ctl --addr db-1:2379,db-2:2379 stores
  pontoon ctl locate user:1
  pontoon ctl set max-replicas 5
  pontoon ctl backup --to monday";

pub(crate) const BENCH: &str = "Examples:
  pontoon bench raw put --clients 64 --duration 10s
  pontoon bench txn load --keys 10000

The keys that are written stay in the cluster.";

pub(crate) const CONFIG: &str = "Examples:
  pontoon config check pontoon.toml";
