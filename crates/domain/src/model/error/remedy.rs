//! The ways out of a refusal. Each front end words them for its own user.

use crate::model::Reason;

macro_rules! remedies {
    ($(#[doc = $meaning:literal] $variant:ident = $name:literal;)+) => {
        /// An action after which a refused request can succeed.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        pub enum Remedy {
            $(#[doc = $meaning] $variant,)+
        }

        impl Remedy {
            /// All remedies.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// The name that is sent. It never changes.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

remedies! {
    /// Read the resource again, and repeat the request if it still applies.
    ReadAgain = "READ_AGAIN";
    /// Call `PreviewOrder`, and send its `facts` with a new command id.
    PreviewAgain = "PREVIEW_AGAIN";
    /// Read the operation with `WaitOperation`, or send a new command id.
    FollowOperation = "FOLLOW_OPERATION";
    /// Call `ReleaseHolds` for the node.
    ReleaseHold = "RELEASE_HOLD";
    /// Set `driver_info.observe_only` to false, once no other system controls the machine.
    TakeOver = "TAKE_OVER";
    /// Call `AcceptMachine`, if the board was replaced.
    AcceptMachine = "ACCEPT_MACHINE";
    /// Call `AcceptMachine` with `force`, if the board was moved from another node.
    TakeMachine = "TAKE_MACHINE";
    /// Unset the node's `protected`.
    Unprotect = "UNPROTECT";
    /// Unset the node's `retired`.
    Unretire = "UNRETIRE";
    /// End the maintenance with `SetNodeMaintenance`.
    EndMaintenance = "END_MAINTENANCE";
    /// Name an image by its URL, or as `ListImages` does.
    ChooseImage = "CHOOSE_IMAGE";
    /// Set `properties.skip_boot_check`, if the image does boot.
    SkipBootCheck = "SKIP_BOOT_CHECK";
    /// Unset the deployment's `boot_timeout_seconds`.
    OmitBootWait = "OMIT_BOOT_WAIT";
    /// Correct the node's ports or VIFs, or the site's network settings.
    ConfigureNetwork = "CONFIGURE_NETWORK";
    /// Find the failed service with `GetDiagnosis`.
    CheckServices = "CHECK_SERVICES";
}

impl Remedy {
    /// The remedy with this name, if this version knows it.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|it| it.as_str() == name)
    }

    /// The remedy for work that would fail with this reason.
    #[must_use]
    #[expect(clippy::wildcard_enum_match_arm, reason = "no single request repairs the others")]
    pub const fn of_reason(reason: Reason) -> Option<Self> {
        match reason {
            Reason::MachineChanged => Some(Self::AcceptMachine),
            Reason::BmcShared => Some(Self::TakeMachine),
            Reason::ImageNotBootable | Reason::ImageNoPartitionTable => Some(Self::SkipBootCheck),
            Reason::NoBootReport => Some(Self::OmitBootWait),
            Reason::NetworkNotConfigured | Reason::NetworkOfAnother => Some(Self::ConfigureNetwork),
            _ => None,
        }
    }
}
