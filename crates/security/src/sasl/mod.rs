//! Logins by SASL, both sides.
//!
//! A [`Server`] takes the client's messages one by one and returns the answers, until the client is
//! authenticated or refused. It looks users up in a [`Credentials`], and takes the time and a nonce
//! from its caller. A [`Client`] is its counterpart. Neither knows how messages travel.

mod client;
mod mechanism;
pub mod oauthbearer;
mod plain;
pub mod scram;
mod server;

pub use client::{Client, ClientError, Login};
pub use mechanism::Mechanism;
pub use server::{
    Acceptor, Credentials, Identity, Refusal, Server, Step, TokenLogin, claimed_user,
};
