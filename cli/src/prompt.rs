//! Questions to whoever sits at the terminal, and never to a program.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, IsTerminal, Write},
};

use crate::output::plain;

/// Whether somebody is there to answer: both the question and the answer go by the terminal.
pub fn possible() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks; anything but `y` or `yes` is a no.
///
/// # Errors
/// If the terminal can't be read.
pub fn confirmed(question: &str) -> io::Result<bool> {
    ask(question, &mut io::stdin().lock())
}

/// Where somebody answers.
pub enum Terminal {
    /// At stdin.
    Stdin,
    /// At the terminal itself, because stdin carries the command's input.
    Device(File),
}

impl Terminal {
    /// `None` if nobody is there to answer.
    pub fn find(is_stdin_taken: bool) -> Option<Self> {
        if is_stdin_taken && io::stderr().is_terminal() {
            return File::open(if cfg!(windows) { "CONIN$" } else { "/dev/tty" }).ok().map(Self::Device);
        }
        possible().then_some(Self::Stdin)
    }

    /// As [`confirmed`].
    ///
    /// # Errors
    /// As there.
    pub fn confirmed(self, question: &str) -> io::Result<bool> {
        match self {
            Self::Stdin => confirmed(question),
            Self::Device(device) => ask(question, &mut BufReader::new(device)),
        }
    }
}

fn ask(question: &str, answers: &mut dyn BufRead) -> io::Result<bool> {
    let mut stderr = io::stderr().lock();
    write!(stderr, "{} [y/N] ", plain(question))?;
    stderr.flush()?;
    let mut answer = String::new();
    answers.read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}
