//! The way in which results and failures come back from the C++ half; see `calls.h`.

use std::ffi::c_void;
use std::marker::PhantomData;
use std::{ptr, slice};

/// A table could not be read.
#[derive(Clone, Debug)]
pub struct Failure {
    /// RocksDB's words.
    pub text: String,
    /// The table is damaged.
    pub is_damage: bool,
    /// There is no such file.
    pub is_gone: bool,
}

/// A closure that the C++ half calls with a text and three numbers.
#[repr(C)]
pub(crate) struct Sink<'a> {
    state: *mut c_void,
    take: unsafe extern "C" fn(*mut c_void, *const u8, usize, u64, u64, u64),
    closure: PhantomData<&'a mut ()>,
}

/// The result of `call`, unless it has told its sink of a failure.
pub(crate) fn checked<T>(call: impl FnOnce(Sink<'_>) -> T) -> Result<T, Failure> {
    let mut failure = None;
    let result = call(Sink::of(&mut |words: &[u8], [is_damage, is_gone, _]: [u64; 3]| {
        let (is_damage, is_gone) = (is_damage != 0, is_gone != 0);
        failure = Some(Failure { text: text(words), is_damage, is_gone });
    }));
    failure.map_or(Ok(result), Err)
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

impl<'a> Sink<'a> {
    pub(crate) fn of<F: FnMut(&[u8], [u64; 3])>(closure: &'a mut F) -> Self {
        /// # Safety
        /// `state` is an `F` that nothing else uses, and `text` is not null and has `length` bytes.
        unsafe extern "C" fn take<F: FnMut(&[u8], [u64; 3])>(
            state: *mut c_void,
            text: *const u8,
            length: usize,
            a: u64,
            b: u64,
            c: u64,
        ) {
            // SAFETY: the caller's promise.
            unsafe { (*state.cast::<F>())(slice::from_raw_parts(text, length), [a, b, c]) }
        }

        Self { state: ptr::from_mut(closure).cast(), take: take::<F>, closure: PhantomData }
    }
}
