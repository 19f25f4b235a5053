//! The decoder's sandbox, entered before it reads any image data.
//!
//! Resource limits bound memory, CPU time, file size and open files. A seccomp filter denies all
//! unneeded system calls, so the decoder cannot open files, use the network, start programs or
//! inspect other processes.

use std::collections::BTreeMap;
use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use seccompiler::{
    SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter, SeccompRule,
};

use super::Job;

/// Address space besides that of the workers: Ironic's `image_convert_memory_limit`. Far more than is ever touched, for an
/// allocator reserves more than it uses, and 128 MiB of it may be demanded by an xz or zstd stream.
const ADDRESS_SPACE_BYTES: u64 = 2 << 30;

/// Address space of one worker: its stack, its chunks, and what glibc reserves for each thread.
const WORKER_ADDRESS_SPACE_BYTES: u64 = 192 << 20;

/// The CPU time allowed regardless of image size.
const CPU_SECONDS: u64 = 60;

/// The gap between the soft limit (SIGXCPU) and the hard limit (SIGKILL). The kernel checks the
/// hard limit first, so equal limits would hide the cause.
const CPU_GRACE_SECONDS: u64 = 5;

/// The minimum assumed throughput of decoding, hashing and compression: half that of zstd at level
/// 19.
const BYTES_PER_CPU_SECOND: u64 = 1 << 20;

/// A decoder needs five files, including the standard streams.
const OPEN_FILES: u64 = 16;

/// System calls allowed with any arguments. [`forbid`] allows a few more conditionally. All others
/// fail with `EPERM`.
const ALLOWED: &[i64] = &[
    // I/O on open files and the socket.
    libc::SYS_read,
    libc::SYS_write,
    libc::SYS_readv,
    libc::SYS_writev,
    libc::SYS_pread64,
    libc::SYS_pwrite64,
    libc::SYS_recvfrom,
    libc::SYS_sendto,
    libc::SYS_lseek,
    libc::SYS_fstat,
    libc::SYS_fsync,
    libc::SYS_fdatasync,
    libc::SYS_ftruncate,
    libc::SYS_fadvise64,
    libc::SYS_close,
    libc::SYS_fcntl,
    // Memory.
    libc::SYS_mmap,
    libc::SYS_munmap,
    libc::SYS_mremap,
    libc::SYS_mprotect,
    libc::SYS_madvise,
    libc::SYS_brk,
    // Threads.
    libc::SYS_clone3,
    libc::SYS_futex,
    libc::SYS_set_robust_list,
    libc::SYS_rseq,
    libc::SYS_sched_yield,
    libc::SYS_sched_getaffinity,
    libc::SYS_gettid,
    libc::SYS_getpid,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigreturn,
    libc::SYS_sigaltstack,
    libc::SYS_restart_syscall,
    libc::SYS_exit,
    libc::SYS_exit_group,
    // Time and randomness.
    libc::SYS_clock_gettime,
    libc::SYS_clock_nanosleep,
    libc::SYS_getrandom,
];

/// A failure of the decoder process itself, which it cannot report to the cache.
#[derive(Debug, thiserror::Error)]
pub(super) enum DecoderError {
    #[error("cannot limit {what}: {error}")]
    Limit { what: &'static str, error: rustix::io::Errno },
    #[error("cannot open the socket to the cache: {error}")]
    Socket { error: io::Error },
    #[error("cannot receive the job: {error}")]
    Receive { error: io::Error },
    #[error("cannot send to the cache: {error}")]
    Send { error: io::Error },
}

/// Applies the resource limits, then the seccomp filter. Returns the reason if the filter is
/// unavailable.
pub(super) fn confine(job: &Job) -> Result<Option<String>, DecoderError> {
    let image_bytes = job.max_image_bytes;
    let workers = job.workers.get() as u64;
    // Frames of incompressible data are slightly longer than their chunks.
    let file_bytes = image_bytes.saturating_add((image_bytes >> 8) + (64 << 20));
    for (what, resource, most) in [
        ("core file", Resource::Core, 0),
        ("address space", Resource::As, ADDRESS_SPACE_BYTES + workers * WORKER_ADDRESS_SPACE_BYTES),
        ("processor time", Resource::Cpu, cpu_seconds(image_bytes)),
        ("file size", Resource::Fsize, file_bytes),
        ("open files", Resource::Nofile, OPEN_FILES),
    ] {
        limit(resource, most).map_err(|error| DecoderError::Limit { what, error })?;
    }
    Ok(forbid().err().map(|error| format!("seccomp: {error}")))
}

/// Bounds processor time to what an image of that size needs.
pub(super) fn bound_cpu_time(image_bytes: u64) -> Result<(), DecoderError> {
    limit(Resource::Cpu, cpu_seconds(image_bytes))
        .map_err(|error| DecoderError::Limit { what: "processor time", error })
}

fn cpu_seconds(image_bytes: u64) -> u64 {
    CPU_SECONDS + image_bytes / BYTES_PER_CPU_SECOND
}

/// Lowers a limit irreversibly. An existing lower limit is kept.
fn limit(resource: Resource, most: u64) -> rustix::io::Result<()> {
    let grace = if resource == Resource::Cpu { CPU_GRACE_SECONDS } else { 0 };
    let maximum = most.saturating_add(grace);
    let maximum = getrlimit(resource).maximum.map_or(maximum, |earlier| earlier.min(maximum));
    let current = maximum.saturating_sub(grace);
    setrlimit(resource, Rlimit { current: Some(current), maximum: Some(maximum) })
}

/// Restricts all threads to [`ALLOWED`], including existing ones such as an allocator's.
fn forbid() -> Result<(), Box<dyn std::error::Error>> {
    // A filter cannot inspect clone3's flags, which are in memory. ENOSYS makes libc fall back to
    // clone.
    let clone3 = BTreeMap::from([(libc::SYS_clone3, Vec::new())]);
    let missing = SeccompAction::Errno(libc::ENOSYS as u32);
    apply(clone3, SeccompAction::Allow, missing)?;

    let mut rules: BTreeMap<_, _> = ALLOWED.iter().map(|&call| (call, Vec::new())).collect();
    let thread = libc::CLONE_THREAD as u64;
    for (call, comparison, first_argument) in [
        // Threads, but no processes.
        (libc::SYS_clone, SeccompCmpOp::MaskedEq(thread), thread),
        // Only signals to this process, which `abort` needs.
        (libc::SYS_tgkill, SeccompCmpOp::Eq, std::process::id().into()),
        // Only this process's limits, to bound CPU time once the image's size is known.
        (libc::SYS_prlimit64, SeccompCmpOp::Eq, 0),
        // Thread names.
        (libc::SYS_prctl, SeccompCmpOp::Eq, libc::PR_SET_NAME as u64),
    ] {
        let length = SeccompCmpArgLen::Dword;
        let condition = SeccompCondition::new(0, length, comparison, first_argument)?;
        rules.insert(call, vec![SeccompRule::new(vec![condition])?]);
    }
    apply(rules, SeccompAction::Errno(libc::EPERM as u32), SeccompAction::Allow)
}

/// Installs a filter that applies `matching` to the calls in `rules` and `others` to the rest.
/// Among several filters, the strictest action wins.
fn apply(
    rules: BTreeMap<i64, Vec<SeccompRule>>,
    others: SeccompAction,
    matching: SeccompAction,
) -> Result<(), Box<dyn std::error::Error>> {
    let filter = SeccompFilter::new(rules, others, matching, std::env::consts::ARCH.try_into()?)?;
    let program: seccompiler::BpfProgram = filter.try_into()?;
    seccompiler::apply_filter_all_threads(&program)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::ErrorKind::PermissionDenied;
    use std::net::{TcpListener, UdpSocket};
    use std::os::unix::net::UnixStream;
    use std::process::Command;

    use super::*;

    /// Set in the process that the test starts to be confined.
    const CONFINED: &str = "BESSEMER_TEST_CONFINED";

    /// Runs in a subprocess, because the filter is process-wide. Each operation is first tried
    /// unconfined, to show that the filter causes the failure.
    #[test]
    fn denies_files_network_and_programs() {
        if std::env::var_os(CONFINED).is_none() {
            let mut own = Command::new(std::env::current_exe().unwrap());
            own.arg("denies_files_network_and_programs").env(CONFINED, "1");
            let said = String::from_utf8(own.output().unwrap().stdout).unwrap();
            return assert!(said.contains("ok. 1 passed"), "{said}");
        }
        let attempts = || {
            [
                ("file", File::open("/proc/self/exe").map(drop)),
                ("new file", tempfile::tempfile().map(drop)),
                ("directory", std::fs::read_dir("/").map(drop)),
                ("TCP", TcpListener::bind("127.0.0.1:0").map(drop)),
                ("UDP", UdpSocket::bind("127.0.0.1:0").map(drop)),
                ("Unix socket", UnixStream::pair().map(drop)),
                ("program", Command::new("/bin/true").status().map(drop)),
            ]
        };
        for (what, outcome) in attempts() {
            outcome.unwrap_or_else(|error| panic!("{what}: {error}"));
        }
        // Install the filter from another thread, to check that it covers existing threads.
        std::thread::spawn(|| forbid().unwrap()).join().unwrap();
        for (what, outcome) in attempts() {
            assert_eq!(outcome.unwrap_err().kind(), PermissionDenied, "{what}");
        }
        // Threads and allocation still work.
        let counted = std::thread::spawn(|| vec![1_u64; 1 << 20].iter().sum::<u64>()).join();
        assert_eq!(counted.unwrap(), 1 << 20);
    }
}
