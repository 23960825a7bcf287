//! Text that users type and read.

pub mod normalization;
pub mod escaping;
pub mod phrases;
pub mod input_grammar;
pub mod name_pattern;
