//! Prints requests, responses, records and differences.

use super::encoded_request::{EncodedRequest, Reply};
use super::normalize::Mismatch;
use super::side::Outcome;
use super::tree::Node;

/// Of more records or differences only the beginning is shown.
const LINES_MAX: usize = 50;

/// An answer as a tree; a closed connection is one too.
pub(crate) fn response_tree(reply: &Reply) -> Node {
    match reply {
        Reply::Response(node) => node.clone(),
        Reply::Closed => Node::leaf("the connection was closed"),
        Reply::TimedOut => Node::leaf("no answer"),
    }
}

/// The request.
pub(crate) fn print_request(encoded_request: &EncodedRequest) {
    println!(
        "{:?} v{}\n  request: {}",
        encoded_request.api, encoded_request.version, encoded_request.field_tree
    );
}

/// The answer, and the records.
pub(crate) fn print_outcome(subject: &str, outcome: &Outcome) {
    let mut response = response_tree(&outcome.reply);
    response.walk(&mut |_, _, node| {
        if let Node::Struct(_, fields) = node {
            fields.retain(|(name, _)| name != "unknown_tagged_fields");
        }
    });
    println!("  {subject}: {response}");
    print_truncated(&outcome.records, |record| match Node::from_record(record) {
        Ok(node) => println!("    {subject} wrote {node}"),
        Err(error) => println!("    {subject} wrote {record:?} ({error:#})"),
    });
}

/// Where two answers or two lists of records differ.
pub(crate) fn print_mismatches(mismatches: &[Mismatch]) {
    print_truncated(
        mismatches,
        |Mismatch { field_path: path, yakt_value: yakt, kafka_value: kafka }| {
            println!("  differs in {path}: yakt {yakt}, kafka {kafka}");
        },
    );
}

fn print_truncated<T>(items: &[T], print: impl Fn(&T)) {
    items.iter().take(LINES_MAX).for_each(print);
    if items.len() > LINES_MAX {
        println!("    …({} in all)", items.len());
    }
}
