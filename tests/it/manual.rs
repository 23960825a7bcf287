//! Tests that the links in the documentation resolve. `scripts/suites/manual` tests the rest.

mod links;
