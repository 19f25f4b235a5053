//! The reasons for which a step fails. `docs/reference/errors.md` is generated from this file.

macro_rules! reasons {
    ($(#[doc = $meaning:literal] $variant:ident = $name:literal, $remedy:literal;)+) => {
        /// Why a step failed. Events store the name, which may come from a later version's agent
        /// or image cache.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Reason {
            $(#[doc = $meaning] $variant,)+
        }

        impl Reason {
            /// The reason with this name, if this version knows it.
            #[must_use]
            pub fn named(name: &str) -> Option<Self> {
                match name {
                    $($name => Some(Self::$variant),)+
                    _ => None,
                }
            }

            /// The stored name, which never changes.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// What an operator should do about it.
            #[must_use]
            pub const fn remedy(self) -> &'static str {
                match self {
                    $(Self::$variant => $remedy,)+
                }
            }
        }
    };
}

// New reasons go at the end, because a program may cast a released one to its number.
reasons! {
    /// The agent returned a result that is not valid for the step.
    AgentProtocol = "AGENT_PROTOCOL",
        "Rebuild the deploy ramdisk from the conductor's release. If the error persists, report a \
         bug.";
    /// ironic-python-agent rejected a command or reported that it failed.
    AgentRefused = "AGENT_REFUSED",
        "Fix the cause in the message, and retry. The agent's log has the details.";
    /// ironic-python-agent does not respond, or has not reported its callback URL.
    AgentSilent = "AGENT_SILENT",
        "Check that the agent is running and that the conductor can reach its callback URL, and \
         retry.";
    /// The agent does not support a feature that the operation needs.
    AgentTooOld = "AGENT_TOO_OLD",
        "Build a current deploy ramdisk with `deploy/ramdisk/build`, and retry with it.";
    /// Several disks qualify equally as the root disk, or those that do may hold other data.
    AmbiguousRootDevice = "AMBIGUOUS_ROOT_DEVICE",
        "Select one of the disks in the message with a `--root-device` hint such as `serial`.";
    /// The node has a key that starts with `__ansible_`, which Ansible reserves.
    AnsibleKeyReserved = "ANSIBLE_KEY_RESERVED",
        "Rename or remove the key named in the message.";
    /// The node's conductor is not configured to run playbooks.
    AnsibleNotConfigured = "ANSIBLE_NOT_CONFIGURED",
        "Add `[ansible]` with `playbooks_dir` to the conductor's configuration, or use another \
         deploy interface.";
    /// The conductor cannot run `ansible-playbook`.
    AnsibleNotFound = "ANSIBLE_NOT_FOUND",
        "Install Ansible on the conductor's host, or correct `ansible.ansible_playbook`.";
    /// The machine's BIOS has no setting with the requested name.
    BiosSettingUnknown = "BIOS_SETTING_UNKNOWN",
        "Correct the name. `bessemer node firmware` lists the settings.";
    /// The firmware rejected the UEFI boot entry, and would not boot the new system without it.
    BootEntry = "BOOT_ENTRY",
        "Free the firmware's variable store with the clean steps `erase_pstore` and \
         `clean_uefi_nvram`, or remove old entries in the firmware's menus, and deploy again.";
    /// Another node reaches the same system of the same BMC.
    BmcShared = "BMC_SHARED",
        "Delete the duplicate, or correct its BMC address or `redfish_system_id`.";
    /// The machine did not boot in the requested boot mode.
    BootModeNotApplied = "BOOT_MODE_NOT_APPLIED",
        "Change the mode in the firmware's menus. To deploy anyway, set the node property \
         `skip_boot_check=true`.";
    /// The agent heard another switch port by LLDP than the node's port names.
    CableMoved = "CABLE_MOVED",
        "Put the cable back and inspect the node, or correct the port's `local_link_connection`.";
    /// The agent's task was cancelled before it finished.
    Cancelled = "CANCELLED",
        "Retry the operation. If the error persists, read `bessemer node logs`.";
    /// An image chunk repeatedly failed verification on the agent.
    ChunkRefused = "CHUNK_REFUSED",
        "Run `bessemer image verify`. If the cached image is intact, check the network path and \
         the machine's memory.";
    /// The API rejected a conductor's update, usually because its claim had ended.
    ClaimLost = "CLAIM_LOST",
        "Check the conductors with `bessemer conductor list`, and retry.";
    /// The runbook of automated cleaning is missing, has changed, or does not suit the node.
    CleaningRunbook = "CLEANING_RUNBOOK",
        "Correct the runbook, the setting that names it, or the traits of the node. Then `manage` \
         and `provide` the node.";
    /// The conductor cannot build the config drive.
    ConfigDrive = "CONFIG_DRIVE",
        "Correct the config drive's content as the message describes, and deploy again.";
    /// The agent could not pull or install the bootc container.
    ContainerFailed = "CONTAINER_FAILED",
        "Fix the cause at the end of the message, and deploy again. `bessemer node logs` has \
         the details.";
    /// The container reference was not resolved to a digest before installation.
    ContainerNotPinned = "CONTAINER_NOT_PINNED",
        "Deploy again. If the error persists, report a bug.";
    /// The step needs a deployment, but the node has none.
    DeploymentMissing = "DEPLOYMENT_MISSING",
        "Deploy again. If the error persists, report a bug.";
    /// The agent found other disks than the operation's preview has shown.
    DisksChanged = "DISKS_CHANGED",
        "Repeat the `--dry-run`, which now shows the current disks.";
    /// A disk with contents has appeared after the erasure, so a tenant could read them.
    UncleanedDisk = "UNCLEANED_DISK",
        "To erase the disk, clean the node again, or undeploy it if a deployment has failed. To pass \
         the contents on, add the disk to `properties.skip_block_devices`.";
    /// Another disk has the image's partition ids, or a config drive, and could pass for the new system.
    ConflictingDisk = "CONFLICTING_DISK",
        "Remove the disk in the message, or erase its partition table. A cleaning does that, unless \
         the disk is protected.";
    /// Cleaning found fewer disks than the machine had, or than its BMC lists.
    DisksMissing = "DISKS_MISSING",
        "Check the disks and the ramdisk's drivers. If disks were removed or replaced, inspect \
         the node with the agent. If the machine is diskless, set `properties.expected_disks`.";
    /// A disk selected for a software RAID array is not empty.
    DiskInUse = "DISK_IN_USE",
        "If its data can be discarded, run the clean step `erase_devices_metadata` before \
         creating the array.";
    /// A disk operation failed, or an erased disk does not read as zeros.
    DiskIo = "DISK_IO",
        "Check the disk named in the message, and its controller. `bessemer node logs` has the \
         kernel's messages. Replace the disk if it is faulty.";
    /// The root disk is too small to install the bootc container.
    DiskTooSmall = "DISK_TOO_SMALL",
        "Select a larger disk with `--root-device`, or use a smaller container.";
    /// The disk has no ephemeral partition of the expected size and offset to preserve.
    EphemeralNotFound = "EPHEMERAL_NOT_FOUND",
        "Give the sizes of the previous deployment, or rebuild with `--reset partitions` and \
         without `--preserve-ephemeral`.";
    /// A medium could not be erased, or not to the required level.
    EraseIncomplete = "ERASE_INCOMPLETE",
        "`bessemer node erase-report` lists each medium. Repair or remove the failed ones, or \
         exclude them with properties.skip_block_devices, and clean the node again.";
    /// An earlier release could not record a boot setting change during an upgrade.
    FeatureLevelTooLow = "FEATURE_LEVEL_TOO_LOW",
        "Deploy again.";
    /// The agent cannot write an injected file to the deployed system.
    FileNotWritten = "FILE_NOT_WRITTEN",
        "Check the file's path and the partition's free space. The message ends with the cause.";
    /// The agent cannot create, mount or access a file system.
    FileSystem = "FILE_SYSTEM",
        "Check that the ramdisk has the tools and driver for the file system, and that the image \
         and disk are intact.";
    /// A firmware update was interrupted, and the machine may still be applying it.
    FirmwareUpdateInterrupted = "FIRMWARE_UPDATE_INTERRUPTED",
        "Check on the BMC that no update is running, then run the update again.";
    /// A BMC operation failed permanently, or the node's BMC settings are unusable.
    Hardware = "HARDWARE",
        "Fix the cause in the message. Check the node's `driver_info`, and test a Redfish BMC \
         with `bessemer bmc probe`.";
    /// The image or boot mode does not match the machine's CPU architecture.
    ImageArchitecture = "IMAGE_ARCHITECTURE",
        "Use an image for this architecture, or correct `properties.cpu_arch`. Only x86 machines \
         support boot mode `bios`.";
    /// The image depends on a backing file.
    ImageBackingFile = "IMAGE_BACKING_FILE",
        "Flatten it with `qemu-img convert`.";
    /// Pinned and recently used images leave no room.
    ImageCacheFull = "IMAGE_CACHE_FULL",
        "Raise `cache_limit_bytes`, or unpin or evict images.";
    /// The image cache returned an invalid image id.
    ImageCacheProtocol = "IMAGE_CACHE_PROTOCOL",
        "Check that the conductor and its `image_caches` run the same release. If they do, report \
         a bug.";
    /// The image's content changed after the deployment began.
    ImageChanged = "IMAGE_CHANGED",
        "Prepare the original file again, or take the new content with `bessemer node rebuild \
         --reset content`.";
    /// The checksum or checksum file cannot be used.
    ImageChecksumInvalid = "IMAGE_CHECKSUM_INVALID",
        "Give a digest, or a checksum file that lists the image.";
    /// The source does not match its checksum.
    ImageChecksumMismatch = "IMAGE_CHECKSUM_MISMATCH",
        "Correct the checksum or the source.";
    /// A remote source has no checksum.
    ImageChecksumMissing = "IMAGE_CHECKSUM_MISSING",
        "Give a digest or the URL of a checksum file.";
    /// The decoder process crashed or was killed.
    ImageDecoderFailed = "IMAGE_DECODER_FAILED",
        "Check the cache's memory and log, and retry.";
    /// The image is encrypted.
    ImageEncrypted = "IMAGE_ENCRYPTED",
        "Decrypt it with `qemu-img convert`.";
    /// The image keeps its data in another file.
    ImageExternalDataFile = "IMAGE_EXTERNAL_DATA_FILE",
        "Convert it with `qemu-img convert`.";
    /// The content is not in the declared format.
    ImageFormatMismatch = "IMAGE_FORMAT_MISMATCH",
        "Correct or omit `disk_format`.";
    /// The format, its variant or the archive is not supported.
    ImageFormatUnsupported = "IMAGE_FORMAT_UNSUPPORTED",
        "Convert the image to raw or qcow2.";
    /// The cached image is damaged and is being repaired.
    ImageHealing = "IMAGE_HEALING",
        "None: the agent retries.";
    /// The image was used too recently to be evicted.
    ImageInUse = "IMAGE_IN_USE",
        "Wait, or evict it with `--force`.";
    /// The image is larger than the target disk or root partition.
    ImageLargerThanDisk = "IMAGE_LARGER_THAN_DISK",
        "Use a smaller image, or select a larger disk with `--root-device`. For a partition \
         image, raise `--root-gb`.";
    /// The image or its compression is damaged.
    ImageMalformed = "IMAGE_MALFORMED",
        "Download it again, or repair it with `qemu-img check -r all`.";
    /// The step needs an image, but the deployment names none.
    ImageMissing = "IMAGE_MISSING",
        "Deploy again with `--image`.";
    /// The image cannot boot in the machine's or the requested boot mode.
    ImageNotBootable = "IMAGE_NOT_BOOTABLE",
        "Use another image, or change `boot_mode` in the node's capabilities. To deploy anyway, \
         set the node property `skip_boot_check=true`.";
    /// The deployment has no prepared image to write.
    ImageNotPrepared = "IMAGE_NOT_PREPARED",
        "Deploy again. If the error persists, report a bug.";
    /// The image has no partition table and is not otherwise bootable.
    ImageNoPartitionTable = "IMAGE_NO_PARTITION_TABLE",
        "Use a whole-disk image, or `--image-type partition` for a single file system. To deploy \
         anyway, set the node property `skip_boot_check=true`.";
    /// The image cannot be copied from a peer cache.
    ImagePeerFailed = "IMAGE_PEER_FAILED",
        "Check `peers` and the peer's log, and retry.";
    /// A pinned image cannot be evicted.
    ImagePinned = "IMAGE_PINNED",
        "Unpin it first.";
    /// The preparation ended without a result.
    ImagePreparationLost = "IMAGE_PREPARATION_LOST",
        "Prepare the image again.";
    /// The image cache rejected the request without a reason code.
    ImageRefused = "IMAGE_REFUSED",
        "Check that the conductor's `image_caches` lists the gRPC URLs of caches that run the \
         same release.";
    /// The image's partition table does not match the disk's sector size.
    ImageSectorSize = "IMAGE_SECTOR_SIZE",
        "Use an image built for the disk's sector size, or select another disk with \
         `--root-device`.";
    /// The source changed while it was read.
    ImageSourceChanged = "IMAGE_SOURCE_CHANGED",
        "Prepare the image again.";
    /// The server or the cache's configuration does not allow the source.
    ImageSourceRefused = "IMAGE_SOURCE_REFUSED",
        "Check the URL, the credentials and `file_roots`.";
    /// The source cannot be read.
    ImageSourceUnreachable = "IMAGE_SOURCE_UNREACHABLE",
        "Check that the cache can reach it, and its proxy and CA settings.";
    /// The image exceeds `max_image_bytes`.
    ImageTooLarge = "IMAGE_TOO_LARGE",
        "Raise the limit, or shrink the image.";
    /// The source ends early.
    ImageTruncated = "IMAGE_TRUNCATED",
        "Publish the complete file.";
    /// The image's content does not match its declared image type.
    ImageTypeMismatch = "IMAGE_TYPE_MISMATCH",
        "Deploy again with the `--image-type` named in the message.";
    /// An inspection rule rejected the machine or could not be applied.
    InspectionRule = "INSPECTION_RULE",
        "Review the rule with `bessemer inspection-rule show`. Fix the machine or the rule, and \
         inspect again.";
    /// The step runs an installer, but the deployment has no installation settings.
    InstallationMissing = "INSTALLATION_MISSING",
        "Deploy again with `--deploy-interface anaconda`. If the error persists, report a bug.";
    /// The Anaconda installer reported an error.
    InstallerFailed = "INSTALLER_FAILED",
        "Read the installer's log in the message, or watch another attempt with `bessemer node \
         console`.";
    /// The agent's task ended with an internal error.
    Internal = "INTERNAL",
        "Retry. If the error persists, report a bug with `bessemer node logs`.";
    /// The image cache rejected the value of a field in the image request.
    InvalidField = "INVALID_FIELD",
        "Correct the field named in the message.";
    /// A node setting, such as a root device hint or capability, is invalid.
    InvalidNode = "INVALID_NODE",
        "Correct the setting named in the message with `bessemer node set`, then run `bessemer \
         node validate`.";
    /// The agent's task has a missing, invalid or unsupported value.
    InvalidTask = "INVALID_TASK",
        "Correct the value named in the message. If you did not set it, rebuild the deploy \
         ramdisk from the conductor's release.";
    /// The conductor cannot build the boot ISO for a ramdisk deployment.
    IsoNotBuilt = "ISO_NOT_BUILT",
        "Check the kernel and ramdisk, and that `http.ramdisk_dir` has boot loaders for the \
         machine's architecture. Alternatively, use `--boot-iso`.";
    /// The kickstart template or the installer's boot settings are invalid.
    KickstartInvalid = "KICKSTART_INVALID",
        "Correct the template line or setting named in the message, and deploy again.";
    /// The conductor cannot fetch or read the kickstart template.
    KickstartNotFound = "KICKSTART_NOT_FOUND",
        "Check that the `--ks-template` URL, or the conductor's `anaconda.ks_template`, refers to \
         a readable UTF-8 text file.";
    /// The conductor cannot run `ksvalidator`, or it timed out.
    KsvalidatorFailed = "KSVALIDATOR_FAILED",
        "Install pykickstart on the conductor's host, or correct or unset `anaconda.ksvalidator`.";
    /// The BMC or the agent reports another machine than the recorded one.
    MachineChanged = "MACHINE_CHANGED",
        "Correct the BMC's address. If the board was replaced, run `bessemer node \
         accept-machine`.";
    /// The switch service or Neutron did not move the node's ports.
    NetworkFailed = "NETWORK_FAILED",
        "Fix the cause in the message, and retry. The service's log has the details.";
    /// A network setting, a port's link or the tenant's network is missing or invalid.
    NetworkNotConfigured = "NETWORK_NOT_CONFIGURED",
        "Make the setting that the message names. `bessemer node validate` checks it.";
    /// The tenant's VLAN or VIF belongs to the site or to another tenant.
    NetworkOfAnother = "NETWORK_OF_ANOTHER",
        "Give the node a VLAN or VIF of its own tenant.";
    /// The BMC accepted a change, but does not show it.
    NotApplied = "NOT_APPLIED",
        "Check the jobs and the event log of the BMC. If it only needs more time, raise \
         driver_info.bmc_apply_timeout.";
    /// The deployment waits for a boot report that neither the system nor its BMC can give.
    NoBootReport = "NO_BOOT_REPORT",
        "Deploy without `--wait-for-boot`. For a rebuild, add `--reset boot-wait`.";
    /// The conductor no longer has the node that the step belongs to.
    NodeNotFound = "NODE_NOT_FOUND",
        "Check with `bessemer node show` that the node exists, and retry if it does.";
    /// The node has no port or other identifier by which its agent can be matched.
    NodeNotIdentifiable = "NODE_NOT_IDENTIFIABLE",
        "Add one of the machine's MAC addresses with `bessemer port create`.";
    /// The conductor is not configured to serve a file or callback that the node needs.
    NotServed = "NOT_SERVED",
        "Add `[http]` to the conductor's configuration. A node with `network_data` also needs \
         `http.ramdisk_dir`, and `--wait-for-boot` needs plain HTTP.";
    /// ironic-python-agent cannot run the step, or would not spare protected disks.
    NotSupported = "NOT_SUPPORTED",
        "Use Bessemer's deploy ramdisk, built with `deploy/ramdisk/build`.";
    /// The agent's session has no machine address for Ansible to connect to.
    NoAddress = "NO_ADDRESS",
        "Deploy again with Bessemer's deploy ramdisk. If the error persists, report a bug.";
    /// The agent found no usable UEFI boot loader in the image.
    NoBootLoader = "NO_BOOT_LOADER",
        "Use an image with a UEFI boot loader. A partition image must be ext2, ext3 or ext4, with \
         the loader under `/boot/efi`.";
    /// The conductor has no boot loaders to build an ISO for the deployment's kernel.
    NoBootLoaders = "NO_BOOT_LOADERS",
        "Set the conductor's `http.ramdisk_dir` to the output of a current \
         `deploy/ramdisk/build`, or use `--boot-iso`.";
    /// No deploy ramdisk suits the node's boot interface, architecture or deployment.
    NoDeployRamdisk = "NO_DEPLOY_RAMDISK",
        "Set `http.ramdisk_dir` or the key named in the message. If needed, run \
         `deploy/ramdisk/build` with `--arch` or `--bootc`, and restart the conductors.";
    /// A `custom-agent` deployment has no step that would write the disk.
    NoDeploySteps = "NO_DEPLOY_STEPS",
        "Name steps with `--deploy-steps`, or add a plug-in whose deploy step has a priority in \
         the range that the message gives.";
    /// The conductor has no image cache configured.
    NoImageCache = "NO_IMAGE_CACHE",
        "Set `image_caches` in the conductor's configuration, and restart the conductor.";
    /// The agent sent no hardware inventory during inspection.
    NoInventory = "NO_INVENTORY",
        "For ironic-python-agent, add `ipa-inspection-collectors=default` to its kernel command \
         line, and inspect again.";
    /// The agent cannot find the partition for an injected file.
    NoPartition = "NO_PARTITION",
        "Check the file's path, and set its `partition` to one of those listed in the message.";
    /// The playbook is not a file in the conductor's `ansible.playbooks_dir`.
    NoPlaybook = "NO_PLAYBOOK",
        "Add the playbook there, or correct the file name in \
         `driver_info.ansible_deploy_playbook` or `ansible.deploy_playbook`.";
    /// The deploy ramdisk lacks podman, which deploy interface `bootc` needs.
    NoPodman = "NO_PODMAN",
        "Build the ramdisk with `deploy/ramdisk/build --bootc`, and check that the node boots it.";
    /// The node's `target_raid_config` was unset before the RAID step ran.
    NoRaidConfig = "NO_RAID_CONFIG",
        "Set it with `bessemer node set --target-raid-config`, and retry.";
    /// The disk or its partition table has no room for the config drive.
    NoRoomForConfigDrive = "NO_ROOM_FOR_CONFIG_DRIVE",
        "Use an image whose partition table has a free entry, a larger disk or a smaller config \
         drive, as the message indicates.";
    /// No usable disk matches the root device hints.
    NoRootDevice = "NO_ROOT_DEVICE",
        "Compare `--root-device` or `properties.root_device` with the disks in the message. If a \
         disk is missing, check the ramdisk's drivers.";
    /// The cache's file system is full.
    OutOfSpace = "OUT_OF_SPACE",
        "Free space, or lower `cache_limit_bytes`.";
    /// The requested partitions do not fit on the disk.
    PartitionsLargerThanDisk = "PARTITIONS_LARGER_THAN_DISK",
        "Lower `--root-gb`, `--swap-mb` or `--ephemeral-gb`, or select a larger disk with \
         `--root-device`.";
    /// The image cache does not allow the request for the conductor's identity.
    PermissionDenied = "PERMISSION_DENIED",
        "Set the conductor's `tls.certificate_file` and `tls.key_file` to a conductor certificate \
         and key from `bessemer pki issue`.";
    /// The Ansible playbook failed.
    PlaybookFailed = "PLAYBOOK_FAILED",
        "Fix the cause in the message, and deploy again. The conductor's log has the playbook's \
         output.";
    /// A playbook ended without an error, but ran no task on the node, or wrote no disk.
    PlaybookHadNoEffect = "PLAYBOOK_HAD_NO_EFFECT",
        "Check the hosts, tags and conditions of its plays. The node is in the groups `all` and \
         `ironic`.";
    /// A step powers the machine off, which the node's `disable_power_off` forbids.
    PowerOffDisabled = "POWER_OFF_DISABLED",
        "Avoid the step named in the message, or allow it with `bessemer node set \
         --disable-power-off false`.";
    /// The operation could overwrite a disk listed in `properties.skip_block_devices`.
    ProtectedDiskAtRisk = "PROTECTED_DISK_AT_RISK",
        "For `anaconda` or `ansible`, give root device hints that name one unprotected disk. For \
         controller RAID, name the protected disk as the message says.";
    /// An entry of `skip_block_devices` names one disk or volume, and matches none.
    ProtectedDiskMissing = "PROTECTED_DISK_MISSING",
        "Name the disk by its `serial` or `wwn` in `properties.skip_block_devices`, or remove the \
         entry if the disk is gone.";
    /// An operation on a software RAID array failed.
    RaidFailed = "RAID_FAILED",
        "Check the member disks, and that the ramdisk has `mdadm`. The message ends with the \
         cause.";
    /// The requested RAID configuration cannot be built on this node.
    RaidUnsupported = "RAID_UNSUPPORTED",
        "Correct `target_raid_config` as the message describes. Controller RAID needs hardware \
         type `redfish` or `idrac`.";
    /// The ramdisk's rescue program could not run or failed.
    RescueFailed = "RESCUE_FAILED",
        "Fix the agent's `--rescue-program` and rescue again, or return the node to `active` with \
         `bessemer node unrescue`.";
    /// The node has no rescue password.
    RescuePasswordMissing = "RESCUE_PASSWORD_MISSING",
        "Run `bessemer node rescue` again with `--password-file`.";
    /// A backup has the machine as unused, but it is on, has data, or cannot be checked.
    RestoreHold = "RESTORE_HOLD",
        "Check what the machine holds. Run `bessemer cluster release`, and then `bessemer node \
         adopt --image IMAGE` to keep it or `bessemer node provide` to erase it.";
    /// The API rejected the step's result as invalid.
    ResultRefused = "RESULT_REFUSED",
        "Correct the source of the value named in the message, such as an inspection rule, and \
         retry.";
    /// The disk that holds the system is not available, and no blank disk has replaced it.
    RootDiskChanged = "ROOT_DISK_CHANGED",
        "Check the disk. If it was replaced, run `bessemer node rebuild` with `--reset root-disk` \
         and a `--root-device` hint for the new one.";
    /// The conductor cannot unseal a pull secret or a secret step argument.
    SecretNotOpened = "SECRET_NOT_OPENED",
        "Give the conductor the same `secret_keys_file` as the API services. If the key is lost, set \
         the secret again.";
    /// The node requests Secure Boot, but its BMC cannot control it.
    SecureBootUnsupported = "SECURE_BOOT_UNSUPPORTED",
        "Remove the capability `secure_boot`, and enable Secure Boot in the firmware's menus.";
    /// A disk has a cluster file system, which other machines may be using.
    SharedFileSystem = "SHARED_FILE_SYSTEM",
        "Protect the disk with `properties.skip_block_devices`, or set \
         `properties.erase_shared_file_systems=true`.";
    /// The agent received invalid or inconsistent data from a download source.
    SourceCorrupt = "SOURCE_CORRUPT",
        "Check the file and server at the URL in the message, and retry. For a cached image, run \
         `bessemer image verify`.";
    /// The agent cannot download an image or file.
    SourceUnavailable = "SOURCE_UNAVAILABLE",
        "Check that the machine can fetch the URL in the message. For a cached image, check the \
         cache's `advertised_url` and `url_key_files`.";
    /// The API rejected the deploy steps that the agent's plug-ins offer.
    StepsRefused = "STEPS_REFUSED",
        "Correct the plug-ins' step descriptions as the message indicates, rebuild the ramdisk, \
         and deploy again.";
    /// A step has a missing, unknown or invalid argument.
    StepArguments = "STEP_ARGUMENTS",
        "Correct the step's `args` as the message describes.";
    /// A plug-in step failed on the agent.
    StepFailed = "STEP_FAILED",
        "Fix the cause in the message, and retry. `bessemer node logs` has the full output.";
    /// A plug-in step was interrupted and is not declared repeatable.
    StepInterrupted = "STEP_INTERRUPTED",
        "Check the machine, where the step may be partly applied, before you run it again.";
    /// The agent does not offer the requested step.
    StepNotOffered = "STEP_NOT_OFFERED",
        "Compare the name with the steps in the message. Check that the plug-in is in the ramdisk \
         and executable.";
    /// The conductor does not implement the requested firmware step.
    StepUnknown = "STEP_UNKNOWN",
        "Upgrade the conductor to the release of the API services.";
    /// Two ports name the same switch port.
    SwitchPortShared = "SWITCH_PORT_SHARED",
        "Find both with `bessemer port list -o wide`, and correct one `local_link_connection`.";
    /// The step, or the check of the deployment's sources, exceeded its time limit.
    TimedOut = "TIMED_OUT",
        "The message names what the step waited for, and any last error or likely cause. Fix \
         that, and retry. `bessemer node logs` has the details.";
    /// The machine or the container does not support TPM-bound disk encryption.
    Tpm2LuksUnavailable = "TPM2_LUKS_UNAVAILABLE",
        "Enable TPM 2.0 in the firmware or fix the container, as the message indicates. To deploy \
         without encryption, omit `--bootc-tpm2-luks`.";
    /// The image cache could not authenticate the conductor.
    Unauthenticated = "UNAUTHENTICATED",
        "Check that the conductor's `[tls]` has a valid conductor certificate, issued by a CA in \
         the cache's `tls.ca_file`.";
    /// The node has a key that is not supported, and that would change this operation in Ironic.
    UnsupportedKey = "UNSUPPORTED_KEY",
        "Follow the advice in the message, and remove the key.";
    /// Anaconda can neither unpack nor mount the live image. The machine was not touched.
    LiveImageUnusable = "LIVE_IMAGE_UNUSABLE",
        "Serve a tar archive or a file system image as the message describes, and deploy again.";
    /// The steps or the protected disks have changed since the operation's preview.
    PreviewOutdated = "PREVIEW_OUTDATED",
        "Repeat the `--dry-run`, and start the operation again.";
    /// The container lacks the label or the program of bootc. The disk is unchanged.
    ContainerNotBootable = "CONTAINER_NOT_BOOTABLE",
        "Build the container from a bootc base image.";
    /// The agent has found that the machine has lost parts. The deployment has written nothing.
    PartsMissing = "PARTS_MISSING",
        "Use another node, or repair this one. To use the machine as it is, deploy it again by name.";
}
