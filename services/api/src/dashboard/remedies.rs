//! Words each remedy as a page, a button or a form field.

use bessemer_domain::Remedy;

pub(super) const fn in_dashboard(remedy: Remedy) -> Option<&'static str> {
    Some(match remedy {
        Remedy::ReadAgain => "Reload the page.",
        Remedy::PreviewAgain => "Review the current preview, and confirm it.",
        Remedy::FollowOperation => "The node's page shows its result.",
        Remedy::ReleaseHold => "Holds are released on the command line: bessemer cluster release.",
        Remedy::TakeOver => {
            "Nodes are taken over on the command line: bessemer import ironic --take-over."
        }
        Remedy::AcceptMachine => "Check the BMC's address under Edit.",
        Remedy::TakeMachine => "Check the BMC's address of both nodes under Edit.",
        Remedy::Unprotect => {
            "That is done on the command line: bessemer node set --protected false."
        }
        Remedy::Unretire => "That is done on the command line: bessemer node set --retired false.",
        Remedy::EndMaintenance => "Choose End maintenance on the node's page.",
        Remedy::ChooseImage => "Enter a URL as the Image, or a name from the page Images.",
        Remedy::SkipBootCheck => "Choose another Image, or correct the Image type.",
        Remedy::OmitBootWait => "Clear the box \"Fail unless the system reports in\".",
        Remedy::ConfigureNetwork => "Check Network on the node's page.",
        Remedy::CheckServices => "The page Doctor shows which service is down.",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_remedy_is_worded() {
        for remedy in Remedy::ALL {
            assert!(in_dashboard(*remedy).is_some(), "{remedy:?}");
        }
    }
}
