//! Extracts the first Rust program of docs/clients.md, so that the page's own text is compiled.

use std::path::Path;

/// The only change to the program: the server's address becomes its argument.
const ADDRESS: &str = "\"127.0.0.1:2379\"";
const ARGUMENT: &str = "std::env::args().nth(1).expect(\"an address\")";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Read at run time: clones share a build cache, so another clone may have compiled this script.
    let here = std::env::var("CARGO_MANIFEST_DIR")?;
    let page = Path::new(&here).join("../../../docs/clients.md");
    println!("cargo::rerun-if-changed={}", page.display());
    let text = std::fs::read_to_string(page)?;
    let begun = text.split_once("```rust\n").ok_or("the page has no Rust program")?.1;
    let program = begun.split_once("```").ok_or("the Rust program has no end")?.0;
    if !program.contains(ADDRESS) {
        return Err("the program does not connect to the address of the tour".into());
    }
    let out = std::env::var("OUT_DIR")?;
    std::fs::write(Path::new(&out).join("tour.rs"), program.replace(ADDRESS, ARGUMENT))?;
    Ok(())
}
