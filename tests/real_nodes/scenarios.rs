//! Chosen cases, by subject.
