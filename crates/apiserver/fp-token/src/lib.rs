//! Issues and verifies tokens: those of service accounts, those of OIDC issuers, and bootstrap
//! tokens. Each kind is an [`fp_auth::login::Authenticator`].
//!
//! This crate knows logical clusters, but not workspaces or their types. It opens no connections
//! and reads no files; the server passes in a function that fetches URLs.

pub mod bootstrap;
pub mod jwt;
pub mod key;
pub mod oidc;
mod secret;
pub mod service_account;
