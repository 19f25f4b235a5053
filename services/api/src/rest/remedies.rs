//! Words each remedy as a request of Ironic's API.

use bessemer_domain::Remedy;

pub(super) const fn as_request(remedy: Remedy) -> Option<&'static str> {
    Some(match remedy {
        Remedy::ReadAgain => "GET the resource again",
        Remedy::PreviewAgain => "not available; previews need gRPC",
        Remedy::FollowOperation => "send a new X-Request-Id for a new operation",
        Remedy::ReleaseHold => "not available; ask an operator of the site",
        Remedy::TakeOver => "PATCH /v1/nodes/NODE to set /driver_info/observe_only to false",
        Remedy::AcceptMachine => "POST /v1/nodes/NODE/vendor_passthru?method=accept_machine",
        Remedy::TakeMachine => {
            "POST /v1/nodes/NODE/vendor_passthru?method=accept_machine with {\"force\": true}"
        }
        Remedy::Unprotect => "PATCH /v1/nodes/NODE to set /protected to false",
        Remedy::Unretire => "PATCH /v1/nodes/NODE to set /retired to false",
        Remedy::EndMaintenance => "DELETE /v1/nodes/NODE/maintenance",
        Remedy::ChooseImage => "PATCH /v1/nodes/NODE to set /instance_info/image_source",
        Remedy::SkipBootCheck => "PATCH /v1/nodes/NODE to add /properties/skip_boot_check",
        Remedy::OmitBootWait => "not available; only gRPC waits for a boot",
        Remedy::ConfigureNetwork => "PATCH /v1/ports/PORT, or POST /v1/nodes/NODE/vifs",
        Remedy::CheckServices => "retry, or ask an operator of the site",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_remedy_is_worded() {
        for remedy in Remedy::ALL {
            assert!(as_request(*remedy).is_some(), "{remedy:?}");
        }
    }
}
