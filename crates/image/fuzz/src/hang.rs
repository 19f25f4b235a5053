//! Finds inputs that take too long. libFuzzer's own limit is by the wall clock, so on a busy computer it finds hangs that are none.

use std::ptr::null_mut;
use std::sync::Once;

/// Processor time that one input may take.
const LIMIT_SECONDS: libc::time_t = 10;

/// While it lives, the process aborts when the limit is reached; libFuzzer then keeps the input.
pub struct Watch(());

impl Watch {
    /// Begins to count.
    pub fn start() -> Self {
        static HANDLER: Once = Once::new();
        // SAFETY: the handler does only what a handler of signals may.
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

/// Has SIGPROF sent after so much processor time; never, if it is zero.
fn set_timer(seconds: libc::time_t) {
    let time = |tv_sec| libc::timeval { tv_sec, tv_usec: 0 };
    let timer = libc::itimerval { it_interval: time(0), it_value: time(seconds) };
    // SAFETY: the timer is a value of the right type, and the old one is not asked for.
    assert_eq!(unsafe { libc::setitimer(libc::ITIMER_PROF, &timer, null_mut()) }, 0);
}

extern "C" fn give_up(_signal: libc::c_int) {
    const WORDS: &[u8] = b"hang: this input takes too much processor time\n";
    // SAFETY: the pointer is to so many bytes.
    unsafe { libc::write(libc::STDERR_FILENO, WORDS.as_ptr().cast(), WORDS.len()) };
    std::process::abort();
}
