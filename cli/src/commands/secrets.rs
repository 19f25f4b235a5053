//! `bessemer secrets`: the keys that seal the secrets of nodes.

use bessemer_domain::site::Credential;
use bessemer_proto::v1::RotateSecretsRequest;
use clap::Subcommand;

use crate::failure::Failure;
use crate::output::print;
use crate::session::Session;

/// `bessemer secrets`.
#[derive(Debug, Subcommand)]
pub(crate) enum SecretsCommand {
    /// Print a new key as a line for the `secret_keys_file` of API services and conductors.
    Key,
    /// Seal all node secrets with the newest key, including unencrypted ones.
    Rotate {
        /// First give all hosts a new key. They keep the older keys, which backups need.
        #[arg(long)]
        new_key: bool,
    },
}

impl SecretsCommand {
    pub(crate) fn key() -> Result<(), Failure> {
        let key = bessemer_secrets::generate_key();
        print(&format!("{key}\n"))
    }

    pub(crate) async fn rotate(session: &Session, new_key: bool) -> Result<(), Failure> {
        let rotated = if new_key {
            let response = super::hosts::rotate(session, Credential::SealingKey, "key").await?;
            eprintln!("Save a new copy of join.json: backups need this key from now on.");
            response.resealed.unwrap_or_default()
        } else {
            let rotated = session.client.rotate_secrets(RotateSecretsRequest::default()).await?;
            print(&format!(
                "the secrets of {} nodes and {} volumes were sealed\n",
                rotated.node_count, rotated.volume_target_count
            ))?;
            rotated
        };
        if !rotated.errors.is_empty() {
            let message = format!(
                "{} nodes or volumes still have the old key: {}",
                rotated.errors.len(),
                rotated.errors.join("; ")
            );
            return Err(Failure::failed(message)
                .hint("run `bessemer secrets rotate`, without --new-key, when they are idle"));
        }
        if !rotated.nodes_with_old_steps.is_empty() {
            let message = format!(
                "the old key is still needed: the running operations of {} have steps with secrets",
                rotated.nodes_with_old_steps.join(", ")
            );
            return Err(Failure::failed(message).hint("keep it until these have ended"));
        }
        Ok(())
    }
}
