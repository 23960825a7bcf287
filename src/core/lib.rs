//! The part of YAKt that decides: records, the image, the rules and the Kafka APIs.
//!
//! A request is decided, which gives records. Committed records change the image. Reads are answered
//! from the image. All of that is synchronous, and gets the time and random numbers as arguments. No
//! module has a socket or a task, and only `settings` reads files.
//!
//! A module may import only modules above it. ARCHITECTURE.md describes them.

#![allow(
    rustdoc::private_intra_doc_links,
    reason = "the developers' book is built with --document-private-items"
)]

pub mod base;
pub mod settings;
pub mod observations;

pub mod records;
pub mod image;

pub mod rules;
pub mod moves;
pub mod health;
pub mod api;
pub mod describe;
