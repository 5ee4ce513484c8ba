//! Parses the client side of the Postgres protocol to find which statements are executed.

use std::collections::HashMap;

/// The start-up messages of a client have no type byte.
const SSL_REQUEST: &[u8] = &80_877_103_u32.to_be_bytes();

/// The parser state of one connection.
#[derive(Debug, Default)]
pub(super) struct Frontend {
    rest: Vec<u8>,
    started: bool,
    /// The SQL of prepared statements, by name.
    prepared: HashMap<Vec<u8>, String>,
}

impl Frontend {
    /// Returns the SQL of each execution that these bytes complete, including executions of prepared statements.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Vec<String> {
        self.rest.extend_from_slice(bytes);
        let mut run = Vec::new();
        while let Some(message) = self.take_message() {
            run.extend(self.read(&message));
        }
        run
    }

    /// Takes one complete message with its type byte, which is 0 for untyped messages.
    fn take_message(&mut self) -> Option<Vec<u8>> {
        let kind = usize::from(self.started);
        let length = self.rest.get(kind..kind + 4)?;
        let length = u32::from_be_bytes(length.try_into().ok()?) as usize;
        if self.rest.len() < kind + length {
            return None;
        }
        let mut message: Vec<u8> = self.rest.drain(..kind + length).collect();
        if !self.started {
            self.started = &message[4..] != SSL_REQUEST;
            message.insert(0, 0);
        }
        Some(message)
    }

    fn read(&mut self, message: &[u8]) -> Option<String> {
        let mut words = message.get(5..)?.split(|byte| *byte == 0);
        match message[0] {
            b'P' => {
                let name = words.next()?.to_vec();
                let text = String::from_utf8_lossy(words.next()?).into_owned();
                self.prepared.insert(name, text);
                None
            }
            // The portal's name, then the statement's.
            b'B' => self.prepared.get(words.nth(1)?).cloned(),
            b'Q' => Some(String::from_utf8_lossy(words.next()?).into_owned()),
            _ => None,
        }
    }
}

#[test]
fn executions_resolve_to_their_prepared_sql_however_input_is_split() {
    let message = |kind: &[u8], body: &[u8]| {
        let length = u32::try_from(body.len() + 4).expect("short").to_be_bytes();
        [kind, &length[..], body].concat()
    };
    let said = [
        message(b"", SSL_REQUEST),
        message(b"", b"\0\x03\0\0user\0postgres\0\0"),
        message(b"P", b"s_1\0select 1\0\0\0"),
        message(b"S", b""),
        message(b"B", b"\0s_1\0\0\0\0\0\0\0"),
        message(b"Q", b"commit\0"),
    ]
    .concat();
    for piece in [1, 7, said.len()] {
        let mut frontend = Frontend::default();
        let run: Vec<String> = said
            .chunks(piece)
            .flat_map(|bytes| frontend.feed(bytes))
            .collect();
        assert_eq!(run, ["select 1", "commit"], "in pieces of {piece}");
    }
}
