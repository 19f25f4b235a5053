//! The notice with which a site stops a retired host that returns.
//!
//! The proof is an HMAC with a key that is derived from the authority's. A host accepts only that
//! of its current authority, and the site keeps those of all former ones. So the site can stop a
//! host that has missed a rotation, and that host's disk cannot stop the site.

use std::net::IpAddr;

use bessemer_domain::site::HostState;
use ring::hmac;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::View;
use crate::files::Membership;
use crate::files::record::Retirements;

/// Begins a comment in `ca-key.pem`, which reaches every host and `join.json`.
const FORMER_KEY: &str = "# Former notice key ";

#[derive(Debug, Clone, Deserialize, Serialize)]
pub(crate) struct Notice {
    pub(crate) cluster_id: Option<Uuid>,
    pub(crate) host_id: u64,
    pub(crate) address: IpAddr,
    pub(crate) sender_id: u64,
    pub(crate) sender_address: IpAddr,
    /// As in the sender's [`Retirements`].
    pub(crate) restoration: String,
    pub(crate) replaced: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the notice is for another host")]
    OtherHost,
    #[error("this site does not know its authority, and cannot prove the retirement")]
    NoProof,
    #[error("it was restored or recovered itself, and it is unknown which site is the newer")]
    Superseded,
}

pub(crate) fn of(view: &View, before: &Retirements) -> Retirements {
    let site = &view.site;
    let retired = site.hosts.iter().filter(|(_, it)| it.state == HostState::Retired);
    // `init` may have known of a move that the restored data lacks.
    let retired = retired.map(|(id, it)| (*id, *before.hosts.get(id).unwrap_or(&it.address)));
    Retirements {
        restoration: view.restoration.clone(),
        replaced: before.replaced.clone(),
        hosts: retired.filter(|(_, address)| site.host_at(*address).is_none()).collect(),
    }
}

/// `None` without a key, so that an empty file does not make every notice valid.
fn notice_key(ca_key: &str) -> Option<String> {
    let key = rcgen::KeyPair::from_pem(ca_key).ok()?;
    Some(hex::encode(Sha256::digest([b"retirement/", key.serialized_der()].concat())))
}

/// The comments for the key that replaces this one.
pub(crate) fn inherited_comments(ca_key: &str) -> String {
    let earlier = ca_key.lines().filter(|it| it.starts_with('#')).map(str::to_owned);
    let own = notice_key(ca_key).map(|key| format!("{FORMER_KEY}{key}"));
    earlier.chain(own).map(|line| line + "\n").collect()
}

fn signer(key: &str) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes())
}

pub(crate) fn proofs(ca_key: &str, notice: &str) -> Vec<Vec<u8>> {
    let comments = inherited_comments(ca_key);
    let keys = comments.lines().filter_map(|line| line.strip_prefix(FORMER_KEY));
    keys.map(|key| hmac::sign(&signer(key), notice.as_bytes()).as_ref().to_vec()).collect()
}

/// Returns the notice if this host must stop.
pub(crate) fn judge(
    own: &Membership,
    known: &Retirements,
    ca_key: &str,
    text: &str,
    proofs: &[Vec<u8>],
) -> Result<Notice, Refusal> {
    let notice: Notice = serde_json::from_str(text).map_err(|_| Refusal::OtherHost)?;
    let is_other_cluster = own.cluster_id.zip(notice.cluster_id).is_some_and(|it| it.0 != it.1);
    // A restore has to guess the ids of hosts that joined or moved after its backup.
    let is_other_id = notice.host_id != own.id && notice.restoration == known.restoration;
    if is_other_cluster || is_other_id || notice.address != own.address {
        return Err(Refusal::OtherHost);
    }
    let key = signer(&notice_key(ca_key).ok_or(Refusal::NoProof)?);
    if proofs.iter().all(|proof| hmac::verify(&key, text.as_bytes(), proof).is_err()) {
        return Err(Refusal::NoProof);
    }
    // Hosts that return must not stop the site that has replaced them. Two restores of one backup
    // have no order, so neither stops the other.
    let is_successor = known.restoration.is_empty() || notice.replaced.contains(&known.restoration);
    if !is_successor && known.restoration != notice.restoration {
        return Err(Refusal::Superseded);
    }
    Ok(notice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::record::to_json;
    use crate::pki::Authority;
    use crate::plan::tests::view;

    fn rotated(old: &str) -> String {
        inherited_comments(old) + &Authority::for_site().unwrap().key_pem()
    }

    /// From host 2 to host 1.
    fn notice(restoration: &str) -> Notice {
        Notice {
            cluster_id: Some(Uuid::max()),
            host_id: 1,
            address: [10, 0, 0, 1].into(),
            sender_id: 2,
            sender_address: [10, 0, 0, 2].into(),
            restoration: restoration.to_owned(),
            replaced: Vec::new(),
        }
    }

    fn deliver(
        notice: &Notice,
        known: &Retirements,
        sender_key: &str,
        key: &str,
    ) -> Option<Refusal> {
        let text = to_json(notice);
        judge(&view(1, &[], &[]).own, known, key, &text, &proofs(sender_key, &text)).err()
    }

    #[test]
    fn proof_works_only_towards_the_same_or_an_earlier_authority() {
        let first = rotated("");
        let third = rotated(&rotated(&first));
        for (sender, receiver, expected) in [
            (&first, &first, None),
            (&third, &first, None),
            (&first, &third, Some(Refusal::NoProof)),
            (&rotated(""), &first, Some(Refusal::NoProof)),
            (&String::new(), &String::new(), Some(Refusal::NoProof)),
        ] {
            assert_eq!(deliver(&notice(""), &Retirements::default(), sender, receiver), expected);
        }
    }

    #[test]
    fn notice_stops_only_its_host_and_never_the_senders_replacement() {
        let key = rotated("");
        let known = |restoration: &str, retired| Retirements {
            restoration: restoration.to_owned(),
            replaced: Vec::new(),
            hosts: [(retired, [10, 0, 0, 9].into())].into(),
        };
        let other_site = Notice { cluster_id: Some(Uuid::nil()), ..notice("") };
        for (case, notice, known, expected) in [
            ("retired", notice("a"), known("a", 9), None),
            ("recovered around", notice("a"), known("", 9), None),
            ("had retired the survivor", notice("a"), known("", 2), None),
            (
                "restored over again",
                Notice { replaced: vec!["a".into()], ..notice("b") },
                known("a", 2),
                None,
            ),
            ("restored twice", notice("b"), known("a", 9), Some(Refusal::Superseded)),
            ("the survivor", notice(""), known("a", 9), Some(Refusal::Superseded)),
            ("both recovered", notice("b"), known("a", 2), Some(Refusal::Superseded)),
            (
                "reused address",
                Notice { host_id: 7, ..notice("") },
                known("", 9),
                Some(Refusal::OtherHost),
            ),
            ("guessed id", Notice { host_id: 7, ..notice("a") }, known("", 9), None),
            ("other site", other_site, known("", 9), Some(Refusal::OtherHost)),
        ] {
            assert_eq!(deliver(&notice, &known, &key, &key), expected, "{case}");
        }
    }

    #[test]
    fn notices_go_to_the_latest_address_unless_a_host_has_taken_it() {
        let mut view = view(2, &[], &[]);
        view.site.hosts.get_mut(&2).unwrap().state = HostState::Retired;
        let address = |last: u8| IpAddr::from([10, 0, 0, last]);
        for (known, expected) in [(None, Some(2)), (Some(9), Some(9)), (Some(1), None)] {
            let mut before = Retirements::default();
            before.hosts.extend(known.map(|it| (2, address(it))));
            assert_eq!(of(&view, &before).hosts.get(&2).copied(), expected.map(address));
        }
    }
}
