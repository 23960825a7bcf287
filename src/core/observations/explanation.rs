//! A cause that only the observing node can describe, with the command that corrects it.

/// The text can quote a client, so the command is never taken from it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Explanation {
    /// It includes the command, because the log shows only this.
    pub text: String,
    pub command: Option<String>,
}

impl From<String> for Explanation {
    fn from(text: String) -> Self {
        Self { text, command: None }
    }
}
