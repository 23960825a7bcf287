//! Who sends a request, what it may do and how often, and the stored security data.

pub mod caller;
pub mod authorize;
pub mod omitted_authorizer;
pub mod acls;
pub mod derive_scram_keys;
pub mod delegation_tokens;
pub mod mutation_quota;
