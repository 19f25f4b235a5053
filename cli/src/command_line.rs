//! The command line.

use std::path::{Path, PathBuf};

use bessemer_host::files::HostDirs;
use clap::builder::BoolishValueParser;
use clap::{CommandFactory, Parser, Subcommand};
use clap_complete::Shell;

use crate::commands::allocation::AllocationCommand;
use crate::commands::apply::Apply;
use crate::commands::bmc::BmcCommand;
use crate::commands::chassis::ChassisCommand;
use crate::commands::cluster::ClusterCommand;
use crate::commands::conductor::ConductorCommand;
use crate::commands::doctor::Doctor;
use crate::commands::event::EventCommand;
use crate::commands::firmware::FirmwareCommand;
use crate::commands::hosts::HostCommand;
use crate::commands::image::ImageCommand;
use crate::commands::inspection_rule::InspectionRuleCommand;
use crate::commands::node::NodeCommand;
use crate::commands::operation::OperationCommand;
use crate::commands::port::PortCommand;
use crate::commands::portgroup::PortgroupCommand;
use crate::commands::rollout::RolloutCommand;
use crate::commands::secrets::SecretsCommand;
use crate::commands::support_bundle::SupportBundle;
use crate::commands::template::{Kind, TemplateCommand};
use crate::commands::token::TokenCommand;
use crate::commands::version::Version;
use crate::commands::volume::VolumeCommand;
use crate::failure::{Exit, Failure};
use crate::files::context::{self, Context, ContextCommand};
use crate::host::demo::Demo;
use crate::host::dev::Dev;
use crate::host::pki::PkiCommand;
use crate::host::qualify::Qualify;
use crate::host::site;
use crate::output::{Format, print};
use crate::session::{Credentials, DEFAULT_API, Session};

const EXIT_CODES: &str = "\
Exit codes:
  0  done
  1  the operation failed
  2  wrong usage, or the request was refused: nothing has changed
     (with several nodes: on those that refused it)
  3  --timeout passed; the operation continues
  4  no API service responds, or there is no quorum";

/// Provisions bare metal: enrolls machines, deploys images and records their history.
#[derive(Debug, Parser)]
#[command(name = "bessemer", version, after_help = EXIT_CODES)]
pub(crate) struct CommandLine {
    #[command(flatten)]
    global: Global,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Args)]
struct Global {
    /// URL of an API service; repeatable, or separated by commas [default: that of the
    /// context, or http://127.0.0.1:6385]
    #[arg(
        long,
        env = "BESSEMER_API",
        value_name = "URL",
        value_delimiter = ',',
        global = true,
        help_heading = "Global options"
    )]
    api: Vec<String>,
    /// Use a context saved by `bessemer context save`; overrides --api. Without either flag,
    /// BESSEMER_CONTEXT selects one.
    #[arg(long, value_name = "NAME", global = true, help_heading = "Global options")]
    context: Option<String>,
    /// Output format.
    #[arg(
        short,
        long,
        value_enum,
        global = true,
        default_value = "table",
        hide_possible_values = false,
        help_heading = "Global options"
    )]
    output: Format,
    /// Caller name for the event history, if the site requires neither certificates nor tokens.
    #[arg(long, env = "BESSEMER_ACTOR", global = true, help_heading = "Global options")]
    actor: Option<String>,
    /// At a terminal, a command asks before a system or a used disk is lost. With `true`, so does
    /// each one that stops a system or writes a disk; with `false`, none. `init`, `context save` and
    /// `context use` store it in the context
    #[arg(
        long,
        env = "BESSEMER_CONFIRM",
        value_name = "BOOL",
        value_parser = BoolishValueParser::new(),
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        hide_possible_values = true,
        global = true,
        help_heading = "Global options"
    )]
    confirm: Option<bool>,
    #[command(flatten)]
    credentials: Credentials,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Set up a secure site on this host, or add this host to one, and start it. Safe to repeat
    Init(site::Init),
    /// Run the services that `init` has set up, in the foreground
    Serve(site::Serve),
    /// Import nodes or settings from Ironic
    #[command(subcommand)]
    Import(crate::commands::import::ImportCommand),
    /// Manage nodes.
    #[command(subcommand)]
    Node(Box<NodeCommand>),
    /// Apply Metal3 or Bessemer manifests.
    Apply(Apply),
    /// Deploy an image to many nodes, or run a runbook on them, in stages.
    #[command(subcommand)]
    Rollout(RolloutCommand),
    /// Compare the fleet's firmware with its baselines.
    #[command(subcommand)]
    Firmware(FirmwareCommand),
    /// Query BMCs directly from this computer.
    #[command(subcommand)]
    Bmc(BmcCommand),
    /// Test one server in steps, and report what works. Needs no site. By default it only reads.
    Qualify(Box<Qualify>),
    /// Manage ports (network interfaces).
    #[command(subcommand)]
    Port(PortCommand),
    /// Manage port groups (bonded interfaces).
    #[command(subcommand)]
    Portgroup(PortgroupCommand),
    /// Manage volume connectors and targets.
    #[command(subcommand)]
    Volume(VolumeCommand),
    /// Manage chassis.
    #[command(subcommand)]
    Chassis(ChassisCommand),
    /// Allocate nodes by resource class and traits.
    #[command(subcommand)]
    Allocation(AllocationCommand),
    /// Manage deploy templates: deploy steps selected by a trait.
    #[command(subcommand)]
    DeployTemplate(TemplateCommand),
    /// Manage runbooks: named lists of clean or service steps.
    #[command(subcommand)]
    Runbook(TemplateCommand),
    /// Manage rules that set node fields from inspection results.
    #[command(subcommand)]
    InspectionRule(InspectionRuleCommand),
    /// Manage prepared images.
    #[command(subcommand)]
    Image(ImageCommand),
    /// Follow, verify, export and replay the event history.
    #[command(subcommand)]
    Event(EventCommand),
    /// Manage the site's settings, voters, snapshots and backups.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// List, add and retire hosts, and renew their certificates.
    #[command(subcommand)]
    Host(HostCommand),
    /// List, show, wait for and cancel operations.
    #[command(subcommand)]
    Operation(OperationCommand),
    /// List, drain, resume and forget conductors.
    #[command(subcommand)]
    Conductor(ConductorCommand),
    /// Check the site's services and nodes, and suggest fixes.
    Doctor(Doctor),
    /// Create a certificate authority and issue certificates.
    #[command(subcommand)]
    Pki(PkiCommand),
    /// Manage the keys that seal node secrets.
    #[command(subcommand)]
    Secrets(SecretsCommand),
    /// Issue, list and revoke access tokens.
    #[command(subcommand)]
    Token(TokenCommand),
    /// Run a whole site in this process, for development
    Dev(Dev),
    /// Deploy an image to simulated machines on a temporary site, and verify it.
    Demo(Demo),
    /// Manage contexts: saved site addresses and credentials.
    #[command(subcommand)]
    Context(ContextCommand),
    /// Collect diagnostics into one archive.
    SupportBundle(SupportBundle),
    /// Show the versions of this program and of the site's processes.
    Version(Version),
    /// Write manual pages, one for each command
    Manual {
        /// Output directory, such as /usr/local/share/man/man1.
        directory: PathBuf,
    },
    /// Print a shell completion script.
    Completion {
        /// The shell.
        shell: Shell,
    },
}

impl CommandLine {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Global { api, context, .. } = &self.global;
        let is_default = api.is_empty() && context.is_none();
        let sets_up = matches!(self.command, Command::Init(_) | Command::Serve(_));
        Box::pin(self.dispatch()).await.map_err(|failure| {
            let lacks_context = || context::find(None).is_ok_and(|it| it.is_none());
            if failure.exit() == Exit::Unreachable && is_default && !sets_up && lacks_context() {
                return site::without_context(&HostDirs::default()).unwrap_or(failure);
            }
            failure
        })
    }

    async fn dispatch(self) -> Result<(), Failure> {
        let session = || self.global.session();
        match self.command {
            Command::Node(command) => Box::pin(command.run(&session()?)).await,
            Command::Init(init) => Box::pin(init.run(self.global.confirm)).await,
            Command::Serve(serve) => Box::pin(serve.run()).await,
            Command::Import(command) => Box::pin(command.run(session)).await,
            Command::Apply(apply) => Box::pin(apply.run(&session()?)).await,
            Command::Rollout(command) => Box::pin(command.run(&session()?)).await,
            Command::Firmware(command) => Box::pin(command.run(&session()?)).await,
            Command::Bmc(command) => {
                let session = command.needs_cluster().then(session).transpose()?;
                Box::pin(command.run(session.as_ref(), self.global.output)).await
            }
            Command::Qualify(qualify) => Box::pin(qualify.run(self.global.output)).await,
            Command::Port(command) => command.run(&session()?).await,
            Command::Portgroup(command) => command.run(&session()?).await,
            Command::Volume(command) => command.run(&session()?).await,
            Command::Chassis(command) => command.run(&session()?).await,
            Command::Allocation(command) => command.run(&session()?).await,
            Command::DeployTemplate(command) => {
                command.run(&session()?, Kind::DeployTemplate).await
            }
            Command::Runbook(command) => command.run(&session()?, Kind::Runbook).await,
            Command::InspectionRule(command) => command.run(&session()?).await,
            Command::Image(command) => command.run(&session()?).await,
            Command::Event(command) => command.run(&session()?).await,
            Command::Cluster(command) => command.run(&session()?).await,
            Command::Operation(command) => command.run(&session()?).await,
            Command::Conductor(command) => command.run(&session()?).await,
            Command::Doctor(doctor) => doctor.run(&session()?).await,
            Command::Pki(command) => command.run(),
            Command::Secrets(SecretsCommand::Key) => SecretsCommand::key(),
            Command::Secrets(SecretsCommand::Rotate { new_key }) => {
                Box::pin(SecretsCommand::rotate(&session()?, new_key)).await
            }
            Command::Token(command) => Box::pin(command.run(session(), self.global.output)).await,
            Command::Host(command) => Box::pin(command.run(&session()?)).await,
            Command::Dev(dev) => Box::pin(dev.run()).await,
            Command::Demo(demo) => demo.run().await,
            Command::Context(command) => {
                let format = self.global.output;
                command.run(self.global.said(), format)
            }
            Command::SupportBundle(bundle) => bundle.run(&session()?).await,
            Command::Version(version) => version.run(session, self.global.output).await,
            Command::Completion { shell } => completion(shell),
            Command::Manual { directory } => manual(&directory),
        }
    }
}

impl Global {
    fn session(&self) -> Result<Session, Failure> {
        // `--api` ignores the current context, whose credentials must not go to another cluster.
        let context = match &self.context {
            None if !self.api.is_empty() => None,
            name => context::find(name.as_deref())?.map(site::refresh_context),
        };
        let context =
            context.unwrap_or_else(|| Context { api: self.api.clone(), ..Context::default() });
        let api =
            if context.api.is_empty() { vec![DEFAULT_API.to_owned()] } else { context.api.clone() };
        // The actor is only recorded and grants no access, so `$USER` is good enough.
        let actor = self.actor.clone().or_else(|| context.actor.clone());
        let actor = actor.or_else(|| std::env::var("USER").ok());
        let actor = actor.as_deref().unwrap_or("anonymous");
        let confirm = self.confirm.or(context.confirm).into();
        let mut session =
            Session::new(&api, actor, self.output, &self.credentials.clone().or(context))?;
        session.confirm = confirm;
        Ok(session)
    }

    /// The context that the flags and the environment describe.
    fn said(self) -> Context {
        Context { confirm: self.confirm, ..self.credentials.into_context(self.api, self.actor) }
    }
}

fn completion(shell: Shell) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut CommandLine::command(), "bessemer", &mut script);
    print(&String::from_utf8_lossy(&script))
}

fn manual(directory: &Path) -> Result<(), Failure> {
    clap_mangen::generate_to(CommandLine::command(), directory).map_err(|error| {
        Failure::refused(format!("cannot write to {}: {error}", directory.display()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<CommandLine, clap::Error> {
        CommandLine::try_parse_from(line.split_whitespace())
    }

    #[test]
    fn command_line_is_consistent() {
        CommandLine::command().debug_assert();
    }

    const LINES: &[&str] = &[
        "bessemer node create --name m1 --driver fake --driver-info disk_bytes=1073741824 --port 52:54:00:00:00:01",
        "bessemer node list --state active --state error --owner ops -o wide",
        "bessemer node show m1 -o json",
        "bessemer node set m1 --name m2 --property memory_mb=4096 --unset owner --version 7",
        "bessemer node manage m1 --wait --timeout 2m",
        "bessemer node provide m1 --wait",
        "bessemer node provide rack1-n[01-40] m7 --dry-run",
        "bessemer node undeploy --select state=active,owner=ops --wait",
        "bessemer node power off r[1-2]n[1,3]",
        "bessemer node deploy m1 --image ./a.qcow2 --user-data u --meta-data hostname=m1 --root-device size=>=10 --wait",
        "bessemer node deploy m1 --image http://h/a --os-hash-algo sha256 --os-hash-value ab --disk-format qcow2",
        "bessemer node rebuild m1",
        "bessemer node undeploy m1 --command-id 6e8bc430-9c3a-11d9-9669-0800200c9a66",
        "bessemer node abort m1",
        "bessemer node power reboot m1 --wait",
        "bessemer node power soft-off m1 --limit-seconds 120",
        "bessemer node power nmi m1",
        "bessemer node console m1 --take-over",
        "bessemer node rescue m1 --password-file ./password --wait",
        "bessemer node unrescue m1 --wait",
        "bessemer node service m1 --service-steps [{\"step\":\"reboot\"}] --wait",
        "bessemer node unhold m1",
        "bessemer node set m1 --protected true --protected-reason db --trait CUSTOM_GPU --lessee p --shard s",
        "bessemer node list --retired true --shard s --trait CUSTOM_GPU",
        "bessemer node maintenance on m1 --reason disk",
        "bessemer node history m1",
        "bessemer node delete m1",
        "bessemer node maintenance off rack1-n[01-40] m7",
        "bessemer node set --select shard=s --unset owner",
        "bessemer node delete --select retired=true,state=manageable --dry-run",
        "bessemer port create m1 52:54:00:00:00:02",
        "bessemer port list --node m1",
        "bessemer port set 52:54:00:00:00:02 --pxe-enabled false --extra rack=7 --version 1",
        "bessemer port set eth0 --portgroup bond0 --local-link-connection port_id=Gig0/1",
        "bessemer port delete 52:54:00:00:00:02",
        "bessemer portgroup create m1 --name bond0 --mode 802.3ad --property miimon=100",
        "bessemer portgroup list --node m1",
        "bessemer portgroup set bond0 --physical-network p --version 1",
        "bessemer portgroup delete bond0",
        "bessemer chassis create --description rack-7",
        "bessemer chassis set 6e8bc430-9c3a-11d9-9669-0800200c9a66 --extra unit=12",
        "bessemer node set m1 --chassis 6e8bc430-9c3a-11d9-9669-0800200c9a66",
        "bessemer volume connector create m1 --type iqn --connector-id iqn.2026-01.org.example:m1",
        "bessemer volume target create m1 --type iscsi --boot-index 0 --volume-id v1 --property target_lun=1",
        "bessemer volume target list --node m1",
        "bessemer volume target set 6e8bc430-9c3a-11d9-9669-0800200c9a66 --boot-index 1",
        "bessemer node power reboot m1 --boot-device setup",
        "bessemer node firmware m1 -o json",
        "bessemer node changes m1",
        "bessemer apply -f hosts.yaml -f - --dry-run --max-nodes 5 --timeout 2h",
        "bessemer rollout plan --select state=available --image debian --canary 2",
        "bessemer rollout apply r1-n[01-40] --image ./a.raw --name weekly --rebuild --max-in-flight 9 --max-failed 5 --max-nodes 40 --wait",
        "bessemer rollout apply n1 --image a --health-url http://{name}:8080/ --health-limit 10m --user-data u --dry-run",
        "bessemer rollout status weekly --wait --timeout 2h",
        "bessemer rollout apply --select drift=different --runbook A --runbook B --max-per extra.rack=1 --wait-for-release",
        "bessemer rollout release weekly n1",
        "bessemer rollout skip weekly n1 --reason busy",
        "bessemer rollout list -o wide",
        "bessemer rollout pause weekly",
        "bessemer rollout resume weekly",
        "bessemer rollout abort weekly",
        "bessemer rollout apply n1 --image a --health-command web-answers --health-limit 10m",
        "bessemer rollout apply n1 --image a --health-call-back --health-limit 1h",
        "bessemer rollout report weekly n1 --healthy",
        "bessemer rollout report weekly n1 --failed disk",
        "bessemer allocation create --resource-class gold --trait CUSTOM_GPU --candidate-node m1 --name a",
        "bessemer allocation create --node m1",
        "bessemer runbook create CUSTOM_BURN_IN --steps [{\"step\":\"burn_in\"}] --trait CUSTOM_GPU",
        "bessemer runbook list",
        "bessemer deploy-template replace CUSTOM_HT --steps [{\"step\":\"ht\",\"priority\":90}] --version 1",
        "bessemer deploy-template show CUSTOM_HT",
        "bessemer deploy-template delete CUSTOM_HT",
        "bessemer node clean m1 --runbook CUSTOM_BURN_IN",
        "bessemer node service m1 --runbook CUSTOM_BURN_IN",
        "bessemer node deploy m1 --image ./a.raw --instance-trait CUSTOM_HT",
        "bessemer allocation list --state error",
        "bessemer allocation show a",
        "bessemer allocation delete a",
        "bessemer image prepare /srv/a.qcow2 --name a",
        "bessemer image list",
        "bessemer image show a",
        "bessemer image verify a",
        "bessemer image pin a",
        "bessemer image unpin a",
        "bessemer image evict a --force",
        "bessemer event tail --from 1 --node m1 --type node.power_changed",
        "bessemer event verify",
        "bessemer --api http://a:1 --ca-file ca.pem context save prod",
        "bessemer --context prod context list",
        "bessemer context use prod",
        "bessemer context delete prod",
        "bessemer support-bundle b.tar.gz --events 100 --with-history",
        "bessemer manual /usr/local/share/man/man1",
        "bessemer --api http://a:1 --api http://b:1 cluster status -o yaml",
        "bessemer cluster add 4 10.0.0.4:6385",
        "bessemer cluster promote 4 --wait --timeout 10m",
        "bessemer cluster remove 1 --force",
        "bessemer cluster transfer-leader 2 -o json",
        "bessemer cluster snapshot",
        "bessemer conductor list -o wide",
        "bessemer conductor drain rack1 --wait --timeout 10m",
        "bessemer conductor drain rack1 --force",
        "bessemer conductor resume rack1",
        "bessemer event export /srv/history.jsonl",
        "bessemer event verify --file /srv/history.jsonl",
        "bessemer event replay /srv/history.jsonl --at 7 --node m1",
        "bessemer node show m1 --at 7",
        "bessemer cluster backup /srv/bessemer.backup",
        "bessemer cluster restore /srv/bessemer.backup --data-dir /tmp/d --member-id 1 --address 10.0.0.1:6385",
        "bessemer dev --data /tmp/d --listen 127.0.0.1:7000 --members 3 --nats nats://h --machines 4",
        "bessemer demo --image /srv/a.qcow2 --machines 5",
        "bessemer doctor -o json",
        "bessemer completion bash",
        "bessemer node validate m1 --image ./a.qcow2 --deploy-interface direct",
        "bessemer node deploy m1 --deploy-interface anaconda --image http://a/os/ --ks-template own.ks --stage2 http://a/b",
        "bessemer inspection-rule create big --conditions [{\"field\":\"inventory.cpu_count\",\"op\":\"ge\",\"value\":64}] --actions [{\"op\":\"add-trait\",\"value\":\"CUSTOM_BIG\"}]",
        "bessemer inspection-rule list",
        "bessemer --ca-file ca.pem --token-file t node list",
        "bessemer --ca-file ca.pem --certificate-file c.pem --key-file k.pem node list",
        "bessemer pki init --dir /tmp/pki",
        "bessemer pki issue member 1 --dir /tmp/pki --host 10.0.0.1 --host api-1.example.org",
        "bessemer pki issue operator bob --dir /tmp/pki --project team-a --valid-for 30d",
        "bessemer token issue bob --role operator --project team-a --valid-for 90d",
        "bessemer secrets key",
        "bessemer secrets rotate",
        "bessemer dev --tls",
    ];

    #[test]
    fn every_command_parses() {
        for line in LINES {
            if let Err(error) = parse(line) {
                panic!("{line}\n{error}");
            }
        }
    }

    #[test]
    fn wrong_usage_is_refused_with_exit_code_2() {
        for line in [
            "bessemer node manage m1 --timeout 2m",
            "bessemer node manage m1 --wait --timeout soon",
            "bessemer node power sideways m1",
            "bessemer node set m1 --property memory_mb",
            "bessemer node delete",
            "bessemer node delete --select=",
            "bessemer node delete --select owner=",
            "bessemer node maintenance on",
            "bessemer node create --command-id 7",
            "bessemer event verify --against abc",
            "bessemer cluster add 0 10.0.0.4:6385",
            "bessemer cluster add 4",
            "bessemer cluster promote x",
            "bessemer cluster backup",
            "bessemer conductor drain",
            "bessemer event replay /srv/history.jsonl --at 0",
            "bessemer cluster restore /srv/bessemer.backup --data-dir /tmp/d",
            "bessemer cluster promote 4 --timeout 1m",
            "bessemer dev --members 2",
            "bessemer allocation create",
            "bessemer rollout apply --image a",
            "bessemer rollout plan n1 --image a --health-limit 1m",
            "bessemer rollout plan n1 --image a --health-call-back --health-command web-answers",
            "bessemer rollout plan n1 --runbook A --image a",
            "bessemer rollout plan n1 --runbook A --max-per extra.rack",
            "bessemer rollout plan n1 --runbook A --max-per rack=1",
            "bessemer rollout report weekly n1",
            "bessemer rollout report weekly n1 --healthy --failed disk",
            "bessemer demo --machines 0",
            "bessemer pki init --valid-for 9999999d",
            "bessemer -o xml node list",
        ] {
            let error = parse(line).expect_err(line);
            assert_eq!(error.exit_code(), 2, "{line}");
        }
    }

    #[test]
    fn accepts_repeated_or_comma_separated_members() {
        for line in [
            "bessemer --api http://a:1,http://b:1 cluster status",
            "bessemer cluster status --api http://a:1 --api http://b:1",
        ] {
            assert_eq!(parse(line).unwrap().global.api, ["http://a:1", "http://b:1"]);
        }
    }

    #[test]
    fn help_lists_exit_codes() {
        let help = CommandLine::command().render_help().to_string();
        assert!(help.contains("4  no API service responds, or there is no quorum"), "{help}");
    }

    #[test]
    fn timeout_requires_a_wait_flag() {
        for (flags, is_valid) in
            [("", false), ("--wait-for-boot", true), ("--wait --wait-for-boot", true)]
        {
            let line = format!("bessemer node deploy n --timeout 10m {flags}");
            assert_eq!(
                <CommandLine as clap::Parser>::try_parse_from(line.split_whitespace()).is_ok(),
                is_valid,
                "{line}"
            );
        }
    }
}
