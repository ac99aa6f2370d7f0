//! `--verbose`: prints playdead's own log records on stderr.

use std::sync::OnceLock;
use std::time::Instant;

use log::{LevelFilter, Log, Metadata, Record};

use super::out;

struct Logger {
    start: Instant,
}

impl Log for Logger {
    /// The records of libraries may contain credentials.
    fn enabled(&self, metadata: &Metadata) -> bool {
        metadata.target().starts_with(env!("CARGO_CRATE_NAME"))
    }

    fn log(&self, record: &Record) {
        if self.enabled(record.metadata()) {
            out::error(&format!("[{:.3} s] {}", self.start.elapsed().as_secs_f64(), record.args()));
        }
    }

    fn flush(&self) {}
}

pub(super) fn enable() {
    static LOGGER: OnceLock<Logger> = OnceLock::new();
    if log::set_logger(LOGGER.get_or_init(|| Logger { start: Instant::now() })).is_ok() {
        log::set_max_level(LevelFilter::Debug);
    }
}

pub(super) fn is_verbose() -> bool {
    log::max_level() >= LevelFilter::Debug
}
