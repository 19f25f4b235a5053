//! The configuration of dnsmasq, for DHCP and TFTP.

use std::net::{IpAddr, Ipv4Addr};

use bessemer_domain::site::{Service, Site, settings};

use super::{Action, DaemonPlan, View};
use crate::Error;
use crate::files::{Access, HostDirs, Snapshot};

pub const FILE: &str = "dnsmasq.conf";
pub const PROGRAM: &str = "/usr/sbin/dnsmasq";

/// Where Debian's package `ipxe` has its files.
pub(crate) const IPXE_DIR: &str = "/usr/lib/ipxe";

const BEGIN: &str =
    "# Generated from the site settings network_boot.*. Add your own lines at the end.";
const END: &str = "# End of the generated lines.";

/// PXE clients: the architecture's number (RFC 4578), its name in dnsmasq, and its iPXE.
const PXE_CLIENTS: [(u8, &str, &str); 4] = [
    (0, "x86PC", "undionly.kpxe"),
    (7, "X86-64_EFI", "snponly.efi"),
    (9, "BC_EFI", "snponly.efi"),
    (11, "ARM64_EFI", "ipxe-arm64.efi"),
];

/// UEFI HTTP clients: the architecture's number, and its deploy ISO. The conductor serves that only
/// to a machine that is expected.
const HTTP_CLIENTS: [(u8, &str); 2] = [(16, "http-boot"), (19, "http-boot-arm64")];

/// The beginnings of the lines that version 0.1.0 generated, without markers.
const RELEASED_LINES: [&str; 15] = [
    "# Written by `bessemer init`",
    "# No default route.",
    "port=0",
    "listen-address=",
    "bind-interfaces",
    "dhcp-leasefile=",
    "enable-tftp",
    "tftp-root=",
    "dhcp-userclass=set:ipxe,",
    "dhcp-range=",
    "dhcp-boot=tag:!ipxe,tag:bios,",
    "dhcp-boot=tag:!ipxe,tag:efi,",
    "dhcp-boot=tag:ipxe,",
    "pxe-service=tag:!ipxe,",
    "pxe-service=tag:ipxe,",
];

/// Without it, dnsmasq would name its own host as the router.
const NO_ROUTER: &str = "dhcp-option=option:router";

/// The reason that a host cannot serve a range.
#[derive(Debug, thiserror::Error)]
pub enum Unservable {
    #[error("network boot needs an IPv4 --address")]
    Ipv6,
    #[error("network boot needs {0} (packages dnsmasq-base and ipxe)")]
    NotInstalled(&'static str),
    #[error("the range {0} includes this host's address")]
    IncludesHost(String),
    #[error("the range {0} is outside the subnet of {1}, which `ip -brief address` shows")]
    OtherSubnet(String, Ipv4Addr),
}

/// Refuses a range that this host cannot serve. `routes` is /proc/net/route.
pub(crate) fn check(address: IpAddr, range: &str, routes: &str) -> Result<(), Unservable> {
    let IpAddr::V4(address) = address else { return Err(Unservable::Ipv6) };
    let Some((first, last)) = settings::address_range(range) else { return Ok(()) };
    if (first..=last).contains(&address) {
        return Err(Unservable::IncludesHost(range.to_owned()));
    }
    if !share_a_link(routes, [address, first, last]) {
        return Err(Unservable::OtherSubnet(range.to_owned(), address));
    }
    Ok(())
}

/// `None` if the file is of version 0.1.0 or the operator's own, and applies as it is.
pub(crate) fn plan(
    dirs: &HostDirs,
    view: Option<&View>,
    files: &Snapshot,
) -> Result<Option<DaemonPlan>, Error> {
    let unmanaged = files.get(FILE)?.filter(|text| !text.contains(BEGIN));
    let is_set = view.is_some_and(|it| it.site.stated(settings::BOOT_RANGE.name).is_some());
    if unmanaged.is_some() && !is_set {
        return Ok(None);
    }
    let Some(View { site, own, .. }) = view else { return Ok(Some(DaemonPlan::default())) };
    let servers: Vec<_> = site.servers(Service::NetworkBoot).map(|(id, _)| id).collect();
    let slot = site
        .setting(settings::BOOT_RANGE)
        .and_then(|_| servers.iter().position(|id| *id == own.id));
    let existing = files.text(FILE)?;
    let text = slot.and_then(|it| render(dirs, site, own.address, (it, servers.len()), existing));
    let Some(text) = text else { return Ok(Some(DaemonPlan::OFF)) };
    let mut plan = DaemonPlan { stops: text != existing, actions: Vec::new(), runs: true };
    plan.actions
        .extend(unmanaged.map(|old| Action::write("dnsmasq.conf.old", old, Access::Public)));
    plan.actions.push(Action::write(FILE, text, Access::Public));
    Ok(Some(plan))
}

/// Whether one route without a gateway covers all addresses. `routes` is /proc/net/route.
fn share_a_link(routes: &str, addresses: [Ipv4Addr; 3]) -> bool {
    let covers = |line: &str| {
        let column = |index| {
            u32::from_str_radix(line.split_whitespace().nth(index)?, 16).ok().map(u32::from_be)
        };
        let network = column(1)?;
        let mask = column(7).filter(|mask| *mask != 0 && column(2) == Some(0))?;
        Some(addresses.iter().all(|address| address.to_bits() & mask == network))
    };
    addresses.iter().all(Ipv4Addr::is_loopback) || routes.lines().any(|it| covers(it) == Some(true))
}

/// The `index`th of `count` disjoint parts of a range. The servers share no leases.
fn part((first, last): (Ipv4Addr, Ipv4Addr), index: usize, count: usize) -> Option<String> {
    let length = u64::from(last.to_bits() - first.to_bits()) + 1;
    let start =
        |index: usize| u64::from(first.to_bits()) + (length * index as u64).div_ceil(count as u64);
    let address = |bits| u32::try_from(bits).ok().map(Ipv4Addr::from_bits);
    let first = address(start(index))?;
    let last = address(start(index + 1) - 1).filter(|last| *last >= first)?;
    Some(format!("{first},{last}"))
}

/// The lines of an existing file that are the operator's.
fn own_lines(existing: &str) -> Vec<&str> {
    let mut expected = RELEASED_LINES.to_vec();
    let mut is_released = |line: &&str| {
        let is_expected = expected.iter().any(|it| line.starts_with(it));
        // A second range or address is the operator's.
        expected.retain(|it| it.starts_with("pxe-service") || !line.starts_with(it));
        is_expected || *line == NO_ROUTER
    };
    match existing.split_once(BEGIN).zip(existing.split_once(END)) {
        Some(((before, _), (_, after))) => before.lines().chain(after.lines().skip(1)).collect(),
        None => existing.lines().filter(|line| !is_released(line)).collect(),
    }
}

/// The file of the `index`th of `count` servers; `None` if the range has no address left for it.
pub fn render(
    dirs: &HostDirs,
    site: &Site,
    address: IpAddr,
    (index, count): (usize, usize),
    existing: &str,
) -> Option<String> {
    let own = own_lines(existing);
    let conductor = format!("http://{address}:6387/v1");
    let mut lines = vec![
        format!("{BEGIN}\nport=0\nlisten-address={address}\nbind-interfaces"),
        format!("dhcp-leasefile={}", dirs.var().join("dnsmasq/leases").display()),
        format!("enable-tftp\ntftp-root={IPXE_DIR}\ndhcp-userclass=set:ipxe,iPXE"),
    ];
    if let Some(range) = settings::address_range(site.value(settings::BOOT_RANGE.name)) {
        lines.push(format!("dhcp-range={},12h", part(range, index, count)?));
        let router = site.setting(settings::BOOT_ROUTER).map(|it| format!("{NO_ROUTER},{it}"));
        let has_own_router = own.iter().any(|line| line.starts_with(NO_ROUTER));
        lines.extend(router.or_else(|| (!has_own_router).then(|| NO_ROUTER.to_owned())));
        lines.extend(
            site.setting(settings::BOOT_DNS)
                .map(|it| format!("dhcp-option=option:dns-server,{it}")),
        );
        for (number, _, file) in PXE_CLIENTS {
            lines.push(format!("dhcp-match=set:arch{number},option:client-arch,{number}"));
            lines.push(format!("dhcp-boot=tag:!ipxe,tag:arch{number},{file}"));
        }
        lines.push(format!("dhcp-boot=tag:ipxe,{conductor}/boot.ipxe"));
    } else {
        lines.push(format!("dhcp-range={address},proxy\ndhcp-pxe-vendor=PXEClient,HTTPClient"));
        for (_, name, file) in PXE_CLIENTS {
            lines.push(format!("pxe-service=tag:!ipxe,{name},\"Bessemer\",{file}"));
            lines.push(format!("pxe-service=tag:ipxe,{name},\"Bessemer\",{conductor}/boot.ipxe"));
        }
    }
    for (number, iso) in HTTP_CLIENTS {
        lines.push(format!("dhcp-match=set:arch{number},option:client-arch,{number}"));
        lines.push(format!(
            "dhcp-boot=tag:!ipxe,tag:arch{number},{conductor}/deploy-isos/{iso}.iso"
        ));
        lines.push(format!("dhcp-option-force=tag:arch{number},option:vendor-class,HTTPClient"));
    }
    lines.extend(std::iter::once(END).chain(own).map(str::to_owned));
    Some(lines.join("\n") + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_range_cover_it_without_overlap() {
        let parts = |range| {
            [0, 1, 2]
                .map(|it| part(settings::address_range(range).unwrap(), it, 3).unwrap_or_default())
        };
        assert_eq!(
            parts("10.0.7.250,10.0.8.3"),
            ["10.0.7.250,10.0.7.253", "10.0.7.254,10.0.8.0", "10.0.8.1,10.0.8.3"]
        );
        assert_eq!(parts("10.0.7.9,10.0.7.9"), ["10.0.7.9,10.0.7.9", "", ""]);
    }

    #[test]
    fn a_range_must_be_on_the_link() {
        let routes = "e 00000000 0107000A 3 0 0 0 00000000\ne 0007000A 00000000 1 0 0 0 00FFFFFF";
        let shares = |last: &str| {
            share_a_link(routes, ["10.0.7.5", "10.0.7.100", last].map(|it| it.parse().unwrap()))
        };
        assert!(shares("10.0.7.250") && !shares("10.0.8.1"));
    }

    #[test]
    fn the_lines_of_an_operator_are_kept() {
        let mut site = Site::default();
        site.set([(settings::BOOT_RANGE.name.into(), Some("10.0.7.100,10.0.7.200".into()))].into());
        let render = |old: &str| {
            render(&HostDirs { dir: None }, &site, [10, 0, 7, 5].into(), (0, 1), old).unwrap()
        };
        let own = "dhcp-option=option:router,10.0.7.1\ndhcp-range=10.0.8.8,10.0.8.9\n";
        let first = render(&format!("port=0\ndhcp-range=10.0.7.8,10.0.7.9,12h\n{own}"));
        assert!(first.ends_with(&format!("{END}\n{own}")), "{first}");
        assert_eq!(first.matches(NO_ROUTER).count(), 1);
        assert_eq!(render(&first), first);
    }
}
