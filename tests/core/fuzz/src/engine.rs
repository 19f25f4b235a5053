//! Hands a target to libFuzzer.

#![expect(unsafe_code, reason = "libFuzzer has a C interface")]

use std::cell::Cell;
use std::ffi::{CString, c_char, c_int};
use std::path::Path;

use crate::hang::Watch;

type Callback = unsafe extern "C" fn(*const u8, usize) -> c_int;

unsafe extern "C" {
    fn LLVMFuzzerRunDriver(
        count: &mut c_int,
        words: &mut *const *const c_char,
        run: Callback,
    ) -> c_int;
    fn LLVMFuzzerTestOneInput(data: *const u8, size: usize) -> c_int;
}

thread_local! {
    static TARGET: Cell<Option<&'static dyn Fn(&[u8])>> = const { Cell::new(None) };
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _watch = Watch::start();
    TARGET.get().expect("libFuzzer runs on the test's thread")(input);
});

/// Fuzzes until SIGUSR1 or a failure, and ends the process. `directory` keeps the corpus between
/// runs, and gets the input of a failure.
pub(crate) fn run(directory: &Path, seeds: &[&[u8]], target: &dyn Fn(&[u8])) {
    let corpus = directory.join("corpus");
    std::fs::create_dir_all(&corpus).expect("the directory can be written");
    for (number, seed) in seeds.iter().enumerate() {
        std::fs::write(corpus.join(format!("seed-{number}")), seed).expect("a seed can be written");
    }
    let words = [
        "fuzz".to_owned(),
        "-timeout=0".to_owned(),
        "-use_value_profile=1".to_owned(),
        "-print_final_stats=1".to_owned(),
        format!("-artifact_prefix={}/", directory.display()),
        corpus.display().to_string(),
    ];
    let words = words.map(|word| CString::new(word).expect("a path has no NUL"));
    let pointers = words.each_ref().map(|word| word.as_ptr());
    // SAFETY: the reference is used only during the call below.
    let target = unsafe { std::mem::transmute::<&dyn Fn(&[u8]), &'static dyn Fn(&[u8])>(target) };
    TARGET.set(Some(target));
    let mut count = pointers.len() as c_int;
    // SAFETY: the pointers are `count` C strings that outlive the call.
    unsafe { LLVMFuzzerRunDriver(&mut count, &mut pointers.as_ptr(), LLVMFuzzerTestOneInput) };
}
