//! A site that `bessemer init` sets up: a member, a conductor and an image cache on each host, and
//! a manager that keeps the host's files and further services in line with the ledger.

mod certificates;
mod configs;
mod dnsmasq;
mod init;
mod manager;
mod nats;
mod place;
mod ready;
mod record;
mod secrets;
mod serve;
mod systemd;

pub(crate) use self::init::Init;
pub(crate) use self::place::refresh_context;
pub(crate) use self::serve::Serve;
