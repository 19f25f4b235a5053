//! Words each remedy as a command or a flag.

use bessemer_domain::Remedy;

pub(crate) const fn as_command(remedy: Remedy) -> &'static str {
    match remedy {
        Remedy::ReadAgain => {
            "its `show` command, such as `bessemer node show`, has the current version"
        }
        Remedy::PreviewAgain => "--dry-run prints the current facts for --expect",
        Remedy::FollowOperation => {
            "`bessemer operation show ID --wait` has its result; a new operation needs a new --command-id"
        }
        Remedy::ReleaseHold => {
            "review `bessemer cluster holds`, then run `bessemer cluster release`"
        }
        Remedy::TakeOver => {
            "use `bessemer import ironic --take-over`, or set driver_info.observe_only=false"
        }
        Remedy::AcceptMachine => "if the board was replaced, run `bessemer node accept-machine`",
        Remedy::TakeMachine => {
            "if the board was moved here, run `bessemer node accept-machine --force`"
        }
        Remedy::Unprotect => "`bessemer node set NODE --protected false` removes the protection",
        Remedy::Unretire => "`bessemer node set NODE --retired false` returns it to service",
        Remedy::EndMaintenance => "`bessemer node maintenance off NODE` ends it",
        Remedy::ChooseImage => {
            "`bessemer image list` lists the images; a path begins with `./` or `/`"
        }
        Remedy::SkipBootCheck => {
            "`bessemer node set NODE --property skip_boot_check=true` skips this check"
        }
        Remedy::OmitBootWait => "omit --wait-for-boot; for a rebuild, add --reset boot-wait",
        Remedy::ConfigureNetwork => "`bessemer node validate` checks the node's ports and networks",
        Remedy::CheckServices => {
            "the API service is up; `bessemer doctor` shows which service is not"
        }
    }
}
