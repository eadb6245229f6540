//! The terminal's alternate screen, with keys that act at once. Dropping it restores the terminal.

use std::io::{self, Read, Write};

use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr,
};
use terminal_size::{Height, Width, terminal_size};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::terminal::failure::Failure;

/// Enters the alternate screen, hides the cursor and turns off line wrapping. `LEAVE` undoes that.
const ENTER: &str = "\x1b[?1049h\x1b[?25l\x1b[?7l";
const LEAVE: &str = "\x1b[?7h\x1b[?25h\x1b[?1049l";

pub(super) struct Screen {
    /// `None` if standard input is no terminal.
    modes: Option<Termios>,
    keys: mpsc::Receiver<u8>,
    resized: Signal,
}

impl Screen {
    pub(super) fn open() -> io::Result<Self> {
        let (pressed, keys) = mpsc::channel(16);
        let screen = Self {
            resized: signal(SignalKind::window_change())?,
            modes: tcgetattr(io::stdin()).ok(),
            keys,
        };

        if let Some(mut modes) = screen.modes.clone() {
            modes
                .local_modes
                .remove(LocalModes::ICANON | LocalModes::ECHO);
            modes.special_codes[SpecialCodeIndex::VMIN] = 1;
            tcsetattr(io::stdin(), OptionalActions::Now, &modes)?;
            std::thread::spawn(move || {
                for key in io::stdin().lock().bytes().map_while(Result::ok) {
                    if pressed.blocking_send(key).is_err() {
                        return;
                    }
                }
            });
        }

        send(ENTER)?;
        Ok(screen)
    }

    /// Waits for a key. A new size of the window counts as the key 0.
    pub(super) async fn key(&mut self) -> u8 {
        tokio::select! {
            Some(key) = self.keys.recv() => key,
            _ = self.resized.recv() => 0,
        }
    }

    /// Shows the text that `render` makes for the window's width and height.
    pub(super) fn draw(&self, render: impl FnOnce(usize, usize) -> String) -> Result<(), Failure> {
        let (width, height) = terminal_size().map_or((80, 24), |(Width(width), Height(height))| {
            (width.into(), height.into())
        });
        let text = render(width, height);
        let lines: Vec<_> = text.lines().take(height).collect();
        // Each line is cleared as it is written, since clearing the screen first would flicker.
        send(&format!("\x1b[H\x1b[K{}\x1b[J", lines.join("\n\x1b[K"))).map_err(Failure::from_output)
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        // A terminal that is gone needs no restoring.
        let _ = send(LEAVE);
        if let Some(modes) = &self.modes {
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, modes);
        }
    }
}

fn send(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout
        .write_all(text.as_bytes())
        .and_then(|()| stdout.flush())
}
