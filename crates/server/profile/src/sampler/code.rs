//! The program and the libraries of a process: their rules of unwinding, and their names.

use std::collections::BTreeMap;
use std::ffi::{CStr, OsStr};
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;

use framehop::{
    CacheNative, ExplicitModuleSectionInfo, MayAllocateDuringUnwind, Module, Unwinder,
    UnwinderNative,
};
use nix::unistd::Pid;
use object::{Object, ObjectSection, ObjectSegment, ObjectSymbol, ReadCache, ReadRef, SymbolKind};

use super::tracer::Sample;

/// Frames of one stack.
const DEPTH_MAX: usize = 256;

/// The kernel's own library, which reads the clocks, and has no file.
const VDSO: &str = "[vdso]";

/// Executable memory.
#[derive(Debug, PartialEq)]
struct Mapping {
    addresses: Range<u64>,
    /// Where it begins in the file.
    offset: u64,
    path: String,
}

impl Mapping {
    /// Reads a line of `/proc/PID/maps`; `None` for memory that holds no code.
    fn parse(line: &str) -> Option<Self> {
        let hex = |digits| u64::from_str_radix(digits, 16).ok();
        let mut fields = line.splitn(6, ' ');
        let (start, end) = fields.next()?.split_once('-')?;
        fields.next().filter(|rights| rights.contains('x'))?;
        let offset = hex(fields.next()?)?;
        let path = fields.nth(2)?.trim_start().to_owned();
        Some(Self { addresses: hex(start)?..hex(end)?, offset, path })
    }
}

/// The code of a process.
pub(super) struct Code {
    unwinder: UnwinderNative<Vec<u8>, MayAllocateDuringUnwind>,
    cache: CacheNative<MayAllocateDuringUnwind>,
    mappings: Vec<Mapping>,
    /// By their first address: the end, and the name as the linker has it.
    functions: BTreeMap<u64, (u64, Box<str>)>,
}

impl Code {
    pub(super) fn of(process: Pid) -> io::Result<Self> {
        let maps = fs::read_to_string(format!("/proc/{process}/maps"))?;
        let program = format!("/proc/{process}/exe");
        let program_path = fs::read_link(&program)?;
        let mut code = Self {
            unwinder: UnwinderNative::new(),
            cache: CacheNative::new(),
            mappings: Vec::new(),
            functions: BTreeMap::new(),
        };
        // The frames in a file that cannot be read get the file's name.
        for mapping in maps.lines().filter_map(Mapping::parse) {
            let is_program = program_path.to_string_lossy() == mapping.path;
            if mapping.path == VDSO {
                own_vdso().and_then(|image| code.add(&mapping, &image[..]));
            } else if let Ok(file) = File::open(if is_program { &program } else { &mapping.path }) {
                code.add(&mapping, &ReadCache::new(file));
            }
            code.mappings.push(mapping);
        }
        Ok(code)
    }

    fn add<'a>(&mut self, mapping: &Mapping, file: impl ReadRef<'a>) -> Option<()> {
        let file = object::File::parse(file).ok()?;
        // The mapping begins at the page of its segment, so only its middle surely lies within.
        let half = (mapping.addresses.end - mapping.addresses.start) / 2;
        let shift = file.segments().find_map(|segment| {
            let (offset, size) = segment.file_range();
            let within = (mapping.offset + half).checked_sub(offset).filter(|at| *at < size)?;
            (mapping.addresses.start + half).checked_sub(segment.address() + within)
        })?;
        let place = |name| file.section_by_name(name).map(|s| s.address()..s.address() + s.size());
        let bytes = |name| Some(file.section_by_name(name)?.data().ok()?.to_vec());
        let sections = ExplicitModuleSectionInfo {
            text_svma: place(".text"),
            got_svma: place(".got"),
            eh_frame_svma: place(".eh_frame"),
            eh_frame: bytes(".eh_frame"),
            eh_frame_hdr_svma: place(".eh_frame_hdr"),
            eh_frame_hdr: bytes(".eh_frame_hdr"),
            ..Default::default()
        };
        let (path, addresses) = (mapping.path.clone(), mapping.addresses.clone());
        self.unwinder.add_module(Module::new(path, addresses, shift, sections));
        if self.add_symbols(shift, &file).is_none()
            && let Some(apart) = symbols_apart(&file, Path::new(&mapping.path))
        {
            self.add_symbols(shift, &object::File::parse(&apart).ok()?);
        }
        for symbol in file.dynamic_symbols().filter(|symbol| symbol.kind() == SymbolKind::Text) {
            self.add_function(shift + symbol.address(), symbol.size(), symbol.name().ok()?);
        }
        Some(())
    }

    /// Adds the functions in the file's table of symbols; `None` for a stripped file.
    fn add_symbols<'a>(
        &mut self,
        shift: u64,
        file: &object::File<'a, impl ReadRef<'a>>,
    ) -> Option<()> {
        let object::File::Elf64(file) = file else { return None };
        // The table of names is read in one piece: the library would read name by name.
        let names = file.section_by_name(".strtab")?.data().ok()?;
        for symbol in file.symbols().filter(|symbol| symbol.kind() == SymbolKind::Text) {
            let name = names.get(symbol.elf_symbol().st_name.get(file.endian()) as usize..)?;
            let name = CStr::from_bytes_until_nul(name).ok()?;
            self.add_function(shift + symbol.address(), symbol.size(), &name.to_string_lossy());
        }
        Some(())
    }

    fn add_function(&mut self, start: u64, size: u64, name: &str) {
        if size > 0 {
            self.functions.entry(start).or_insert_with(|| (start + size, name.into()));
        }
    }

    /// An address in each function of the sample's stack, the innermost first.
    pub(super) fn unwind(&mut self, sample: &Sample) -> Vec<u64> {
        let mut read = |address| sample.word(address).ok_or(());
        let Sample { instruction, registers, .. } = *sample;
        let mut frames =
            self.unwinder.iter_frames(instruction, registers, &mut self.cache, &mut read);
        let addresses = std::iter::from_fn(|| Some(frames.next().ok()??.address_for_lookup()));
        // All addresses of a function count as one, so that a long profile has few stacks.
        let start = |address| function_at(&self.functions, address).map_or(address, |it| it.0);
        addresses.take(DEPTH_MAX).map(start).collect()
    }

    /// The function at this address, or else its file in brackets.
    pub(super) fn name(&self, address: u64) -> String {
        if let Some((_, name)) = function_at(&self.functions, address) {
            return demangle(name);
        }
        let mapping = self.mappings.iter().find(|mapping| mapping.addresses.contains(&address));
        let file = mapping.and_then(|mapping| mapping.path.rsplit('/').next());
        format!("[{}]", file.unwrap_or("unknown").trim_matches(['[', ']']))
    }
}

/// The file of symbols that a stripped program names, from the places where debuggers look: beside
/// the program, and below `/usr/lib/debug`.
fn symbols_apart<'a>(
    program: &object::File<'a, impl ReadRef<'a>>,
    path: &Path,
) -> Option<ReadCache<File>> {
    let (name, _) = program.gnu_debuglink().ok()??;
    let (name, build) = (OsStr::from_bytes(name), program.build_id().ok()??);
    let beside = path.with_file_name(name);
    let below = Path::new("/usr/lib/debug").join(beside.strip_prefix("/").ok()?);
    let files = [beside, below].into_iter().filter_map(|path| File::open(path).ok());
    // Between an upgrade and the restart, the file is of another build than the process.
    files
        .map(ReadCache::new)
        .find(|file| object::File::parse(file).is_ok_and(|file| file.build_id() == Ok(Some(build))))
}

fn function_at(functions: &BTreeMap<u64, (u64, Box<str>)>, address: u64) -> Option<(u64, &str)> {
    let (start, (end, name)) = functions.range(..=address).next_back()?;
    (address < *end).then_some((*start, name))
}

/// The sampler's copy of the kernel's library is the same as the node's.
fn own_vdso() -> Option<Vec<u8>> {
    let maps = fs::read_to_string("/proc/self/maps").ok()?;
    let vdso = maps.lines().filter_map(Mapping::parse).find(|it| it.path == VDSO)?.addresses;
    let mut image = vec![0; usize::try_from(vdso.end - vdso.start).ok()?];
    File::open("/proc/self/mem").ok()?.read_exact_at(&mut image, vdso.start).ok()?;
    Some(image)
}

/// A name of Rust without its hash and type arguments, or of C++ without its parameters.
fn demangle(name: &str) -> String {
    if let Ok(name) = rustc_demangle::try_demangle(name) {
        return without_type_arguments(&format!("{name:#}"));
    }
    let options = cpp_demangle::DemangleOptions::new().no_params().no_return_type();
    let symbol = cpp_demangle::Symbol::new(name).ok().filter(|_| name.starts_with("_Z"));
    let plain = symbol.and_then(|symbol| symbol.demangle_with_options(&options).ok());
    plain.unwrap_or_else(|| name.to_owned())
}

/// Type arguments can be longer than a screen. The brackets of `<Type as Trait>` stay.
fn without_type_arguments(name: &str) -> String {
    let (mut plain, mut depth, mut last) = (String::new(), 0, ' ');
    for (at, letter) in name.char_indices() {
        let follows_path = last.is_alphanumeric() || last == '_' || last == ':';
        match letter {
            '<' if depth > 0 => depth += 1,
            '<' if follows_path && !name[at..].starts_with("<impl ") => {
                plain.truncate(plain.trim_end_matches(':').len());
                depth = 1;
            }
            '>' if depth > 0 && last != '-' => depth -= 1,
            _ if depth > 0 => {}
            _ => plain.push(letter),
        }
        last = letter;
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mappings_of_code_are_read_and_their_paths_may_hold_spaces() {
        let line = "1000-3000 r-xp 00002000 fe:00 77        /opt/my store/pontoon (deleted)";
        let path = "/opt/my store/pontoon (deleted)".to_owned();
        let expected = Mapping { addresses: 0x1000..0x3000, offset: 0x2000, path };
        assert_eq!(Mapping::parse(line), Some(expected));
        assert_eq!(Mapping::parse(&line.replace("r-xp", "rw-p")), None);
    }

    #[test]
    fn names_of_rust_and_of_the_engine_are_readable() {
        assert_eq!(demangle("_ZN5store5Shard4turn17h0123456789abcdefE"), "store::Shard::turn");
        assert_eq!(demangle("_ZN7rocksdb6DBImpl3GetERKNS_5SliceE"), "rocksdb::DBImpl::Get");
        assert_eq!(demangle("f"), "f");
        let generic = "<a::B<fn() -> C<u8>> as d::E<F>>::poll::<G>::{closure#0}";
        assert_eq!(without_type_arguments(generic), "<a::B as d::E>::poll::{closure#0}");
    }

    #[test]
    fn a_function_of_this_program_is_found_at_its_address() {
        let code = Code::of(Pid::this()).unwrap();
        let address = own_vdso as fn() -> Option<Vec<u8>> as usize as u64;
        assert_eq!(code.name(address + 1), "pontoon_profile::sampler::code::own_vdso");
        assert_eq!(code.name(1), "[unknown]");
    }
}
