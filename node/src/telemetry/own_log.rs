//! The node's own log, line by line. Nobody waits for its reader: lines that find no room are dropped and counted.

use std::{
    io::{self, Write},
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::{Condvar, Mutex};

/// The most bytes of lines that wait to be written.
const BYTES_MAX: usize = 256 << 10;
/// How long the reader may take for the last lines.
const FINISH_WITHIN: Duration = Duration::from_secs(1);

/// Hands lines to the thread that writes them. Clones share it. Each call of `write` is one line.
#[derive(Clone)]
pub struct OwnLog(Arc<Shared>);

#[derive(Default)]
struct Shared {
    waiting: Mutex<Waiting>,
    has_changed: Condvar,
}

#[derive(Default)]
struct Waiting {
    lines: Vec<u8>,
    dropped: u64,
    is_writing: bool,
}

impl OwnLog {
    /// Starts the thread, which goes on to the process's end.
    ///
    /// # Errors
    /// If the thread can't be made.
    pub fn start(sink: impl Write + Send + 'static) -> io::Result<Self> {
        let shared = Arc::<Shared>::default();
        std::thread::Builder::new().name("log".into()).spawn({
            let shared = shared.clone();
            move || shared.write_all(sink)
        })?;
        Ok(Self(shared))
    }

    /// Waits until all is written, but not for long.
    pub fn finish(&self) {
        let until = Instant::now() + FINISH_WITHIN;
        let mut waiting = self.0.waiting.lock();
        while waiting.is_writing || waiting.has_more() {
            if self.0.has_changed.wait_until(&mut waiting, until).timed_out() {
                return;
            }
        }
    }
}

impl Write for OwnLog {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut waiting = self.0.waiting.lock();
        if waiting.lines.len() + line.len() > BYTES_MAX {
            waiting.dropped += 1;
        } else {
            waiting.lines.extend_from_slice(line);
        }
        drop(waiting);
        self.0.has_changed.notify_all();
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Waiting {
    fn has_more(&self) -> bool {
        !self.lines.is_empty() || self.dropped > 0
    }
}

impl Shared {
    fn write_all(&self, mut sink: impl Write) {
        let mut waiting = self.waiting.lock();
        loop {
            while !waiting.has_more() {
                waiting.is_writing = false;
                self.has_changed.notify_all();
                self.has_changed.wait(&mut waiting);
            }
            waiting.is_writing = true;
            let (mut lines, dropped) = (std::mem::take(&mut waiting.lines), std::mem::take(&mut waiting.dropped));
            drop(waiting);
            if dropped > 0 {
                lines
                    .extend_from_slice(format!("{dropped} lines of this log were lost: nobody read them\n").as_bytes());
            }
            // A line that can't be written is lost, and there is no other place to say so.
            sink.write_all(&lines).and_then(|()| sink.flush()).ok();
            waiting = self.waiting.lock();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

    use super::*;

    /// A reader that takes what it is given only when it is asked to.
    struct Pipe(SyncSender<Vec<u8>>);

    impl Write for Pipe {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.send(bytes.to_vec()).map_err(|_| io::ErrorKind::BrokenPipe)?;
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn next(reader: &Receiver<Vec<u8>>) -> String {
        String::from_utf8(reader.recv().expect("something is written")).expect("text")
    }

    #[test]
    fn who_writes_waits_for_no_reader_and_lost_lines_are_counted() {
        let (pipe, reader) = sync_channel(0);
        let mut log = OwnLog::start(Pipe(pipe)).expect("a thread");
        log.write_all(b"first\n").expect("there is room");
        let line = [b'x'; 1 << 10];
        for _ in 0..1000 {
            log.write_all(&line).expect("who writes isn't told");
        }
        log.finish(); // in vain, and not for ever
        // The thread may start late, and then reports the losses in two parts.
        let (mut all, mut kept, mut lost) = (String::new(), 0, 0);
        while kept + lost < 1000 {
            let part = next(&reader);
            let (lines, report) = part.split_at(part.rfind('x').map_or(0, |last| last + 1));
            kept += lines.matches('x').count() / line.len();
            if let Some(count) = report.strip_suffix(" lines of this log were lost: nobody read them\n") {
                lost += count.parse::<usize>().expect("a number");
            }
            all += &part;
        }
        assert!(all.starts_with("first\n"), "what came first is there");
        assert_eq!(kept + lost, 1000);
        assert!((255..=512).contains(&kept), "{kept}");
        log.write_all(b"last\n").expect("there is room");
        assert_eq!(next(&reader), "last\n");
    }
}
