//! Detects hangs by CPU time. libFuzzer's wall-clock timeout gives false positives under load.

#![expect(unsafe_code, reason = "the standard library has no timer of processor time")]

use std::ptr::null_mut;
use std::sync::Once;

/// Processor time that one input may take.
const LIMIT_SECONDS: libc::time_t = 10;

/// A guard that aborts the process at the limit, so that libFuzzer saves the input.
pub(crate) struct Watch(());

impl Watch {
    pub(crate) fn start() -> Self {
        static HANDLER: Once = Once::new();
        // SAFETY: the handler is async-signal-safe.
        HANDLER.call_once(|| unsafe {
            libc::signal(libc::SIGPROF, give_up as *const () as libc::sighandler_t);
        });
        set_timer(LIMIT_SECONDS);
        Self(())
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        set_timer(0);
    }
}

/// Schedules SIGPROF after `seconds` of CPU time. Zero disarms the timer.
fn set_timer(seconds: libc::time_t) {
    let time = |tv_sec| libc::timeval { tv_sec, tv_usec: 0 };
    let timer = libc::itimerval { it_interval: time(0), it_value: time(seconds) };
    // SAFETY: `timer` is a valid `itimerval`, and the pointer for the old value may be null.
    assert_eq!(unsafe { libc::setitimer(libc::ITIMER_PROF, &timer, null_mut()) }, 0);
}

extern "C" fn give_up(_signal: libc::c_int) {
    const WORDS: &[u8] = b"hang: this input takes too much processor time\n";
    // SAFETY: the pointer is valid for the given length.
    unsafe { libc::write(libc::STDERR_FILENO, WORDS.as_ptr().cast(), WORDS.len()) };
    std::process::abort();
}
