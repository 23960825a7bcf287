//! Wraps the lines of the status at the width of the terminal.

use std::io::{self, IsTerminal};

use textwrap::core::Word;
use textwrap::{Options, WordSeparator, WordSplitter};

const WIDTH_DEFAULT: usize = 80;
/// The text of a line begins in this column, after its label.
const LABEL_WIDTH: usize = 12;
/// The text of a step begins in this column, after its number.
const NUMBER_WIDTH: usize = 5;

/// `None` if the output is not a terminal, because scripts search it for whole sentences.
pub(super) fn terminal_width() -> Option<usize> {
    let width = rustix::termios::tcgetwinsize(io::stdout()).ok().map(|it| usize::from(it.ws_col));
    io::stdout().is_terminal().then(|| width.filter(|width| *width > 0).unwrap_or(WIDTH_DEFAULT))
}

/// A word or a command that is too long gets a line of its own.
pub(super) fn wrap_lines(text: &str, width: usize) -> String {
    text.lines().map(|line| wrap_line(line, width)).collect::<Vec<_>>().join("\n")
}

fn wrap_line(line: &str, width: usize) -> String {
    let is_step = line.get(..NUMBER_WIDTH).is_some_and(|start| start.ends_with(". "));
    let indent = if is_step { NUMBER_WIDTH } else { LABEL_WIDTH };
    let indentation = " ".repeat(indent);
    let options = Options::new(width)
        .subsequent_indent(&indentation)
        .break_words(false)
        .word_splitter(WordSplitter::NoHyphenation)
        .word_separator(WordSeparator::Custom(|line| Box::new(split_words(line).map(Word::from))));
    textwrap::fill(line, options)
}

/// Each word with the blank after it. A command in backquotes counts as one word, because a shell
/// would run the parts of a pasted command separately. Its quoted arguments can have backquotes.
fn split_words(line: &str) -> impl Iterator<Item = &str> {
    let (mut is_in_command, mut is_in_argument, mut previous) = (false, false, ' ');
    line.split_inclusive(move |character| {
        match character {
            '`' if !is_in_argument => is_in_command = previous == ' ',
            '\'' if is_in_argument => is_in_argument = false,
            '\'' => is_in_argument = is_in_command && previous != '\\',
            _ => {}
        }
        previous = character;
        character == ' ' && !is_in_command
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_keep_their_indentation_and_commands_stay_whole() {
        let text = "Note        Broker 1 is down, and has no replicas.\n  \
                    1. For the user a`b, run `kafka-acls.sh --allow-principal 'a`b' --cluster`, and wait.";
        expect_test::expect![[r#"
            Note        Broker 1 is down,
                        and has no
                        replicas.
              1. For the user a`b, run
                 `kafka-acls.sh --allow-principal 'a`b' --cluster`,
                 and wait."#]]
        .assert_eq(&wrap_lines(text, 30));
    }
}
