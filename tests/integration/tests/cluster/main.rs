//! The main job on real processes: deployed, killed in the middle, refused, damaged, restarted.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod access;
mod anaconda;
mod ansible;
mod boot_mode;
mod bootc;
mod chaos;
mod console;
mod corruption;
mod demo;
mod deploy;
mod disaster;
mod full_disk;
mod health_checks;
mod identity_provider;
mod images;
mod ipmi;
mod ironic;
mod loop_device;
mod manifests;
mod members;
mod metrics;
mod oidc;
mod partition;
mod plugins;
mod power_sync;
mod prefetch;
mod python_agent;
mod ramdisk;
mod redfish_site;
mod refusal;
mod registry;
mod restart;
mod rollout;
mod safety;
mod secrets;
mod stale_reads;
mod survival;
mod tls;
mod trace;
mod turns;
mod verbs;
