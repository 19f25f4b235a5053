//! Adds the REST request to errors whose remedy is a command of the command line.

/// A part of a message, and the same remedy for a REST client.
const REMEDIES: [(&str, &str); 9] = [
    (
        "accept-machine",
        "POST /v1/nodes/NODE/vendor_passthru?method=accept_machine, with {\"force\": true} for --force",
    ),
    ("skip_boot_check", "PATCH /v1/nodes/NODE to add /properties/skip_boot_check"),
    ("boot_seconds", "PATCH /v1/nodes/NODE to add /driver_info/boot_seconds"),
    ("`bessemer node firmware", "GET /v1/nodes/NODE/firmware or /v1/nodes/NODE/bios"),
    ("`bessemer node power", "PUT /v1/nodes/NODE/states/power"),
    ("`bessemer node vif attach", "POST /v1/nodes/NODE/vifs"),
    ("`bessemer port create", "POST /v1/ports"),
    ("`bessemer port set", "PATCH /v1/ports/PORT"),
    // Ironic's API has no counterpart to the site's settings, or to holds after a restore.
    ("`bessemer cluster", "not available; ask an operator of the site"),
];

pub(super) fn for_rest(message: &str) -> String {
    let found = REMEDIES.iter().filter(|(part, _)| message.contains(part));
    let requests: Vec<_> = found.map(|(_, request)| *request).collect();
    if requests.is_empty() {
        return message.to_owned();
    }
    format!("{message} (by REST: {})", requests.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_is_followed_by_its_request() {
        let shown = for_rest("add one with `bessemer port create`");
        assert_eq!(shown, "add one with `bessemer port create` (by REST: POST /v1/ports)");
        assert_eq!(for_rest("the disk is full"), "the disk is full");
    }
}
