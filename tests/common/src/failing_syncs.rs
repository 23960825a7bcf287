//! Makes the syncs of one thread fail, without root. A test then shows that a write is not acknowledged without its sync.

use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

/// Runs `work` on a new thread, in which `fsync` and `fdatasync` fail with EIO.
pub fn with_failing_syncs<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    let calls = [libc::SYS_fsync, libc::SYS_fdatasync].map(|call| (call, Vec::new()));
    let architecture = std::env::consts::ARCH.try_into().expect("seccomp knows this processor");
    let failure = SeccompAction::Errno(libc::EIO.unsigned_abs());
    let filter = SeccompFilter::new(calls.into(), SeccompAction::Allow, failure, architecture);
    let program = filter.and_then(BpfProgram::try_from).expect("the filter is valid");
    std::thread::scope(|scope| {
        let thread = scope.spawn(|| {
            seccompiler::apply_filter(&program).expect("the kernel has seccomp");
            work()
        });
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
