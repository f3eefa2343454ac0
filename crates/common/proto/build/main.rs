//! Turns `proto/*.proto` into Rust: messages by prost, services by `services`, and the list of the
//! calls of a store by `calls`.
//!
//! protox reads the files, so that nobody needs a `protoc` on the machine. The descriptors are
//! also written to `descriptors.bin`, which the tests compare with the table of the protocol.

mod calls;
mod services;

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use prost::Message;

/// Where our files are, relative to this crate.
const PROTO_DIR: &str = "proto";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed={PROTO_DIR}");
    println!("cargo:rerun-if-changed=build");

    let mut descriptors = protox::compile(proto_files()?, [PROTO_DIR])?;
    let services = services::Services { messages: calls::messages(&descriptors) };
    prost_build::Config::new()
        .bytes(["."])
        // Their pairs are encoded while they are found.
        .extern_path(".kvrpcpb.RawScanResponse", "crate::kvrpcpb::RawScanResponse")
        .extern_path(".kvrpcpb.ScanResponse", "crate::kvrpcpb::ScanResponse")
        // Its pairs are decoded in their place.
        .extern_path(".kvrpcpb.RawBatchPutRequest", "crate::kvrpcpb::RawBatchPutRequest")
        .service_generator(Box::new(services))
        .compile_fds(descriptors.clone())?;

    // Comments and positions are of no use to a program.
    for file in &mut descriptors.file {
        file.source_code_info = None;
    }
    let out_dir = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out_dir.join("descriptors.bin"), descriptors.encode_to_vec())?;
    Ok(())
}

/// All `.proto` files in the order of their names, so that each build generates the same text.
fn proto_files() -> Result<Vec<PathBuf>, Box<dyn Error>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(PROTO_DIR)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "proto") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}
