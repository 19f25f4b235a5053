# shellcheck shell=bash
# The table of test suites, for scripts/test. Source this file from the root of the repository.

suites=()
declare -A suite_tier suite_needs suite_summary suite_command

# suite NAME TIER NEEDS SUMMARY COMMAND
#   TIER   default: scripts/test runs it; gate: .ci/run also runs it; full-N: a shard of the rest;
#          part: a name for tests that other suites already run
#   NEEDS  `programs` if scripts/test must build them and install the test tools, or else `nothing`
# shellcheck disable=SC2034 # scripts/test reads the table.
suite() {
    suites+=("$1")
    suite_tier[$1]=$2
    suite_needs[$1]=$3
    suite_summary[$1]=$4
    suite_command[$1]=$5
}

suite rust default nothing "the fast Rust tests, and deployments whose processes are killed" "scripts/rust-tests default"
suite scripts default nothing "the test scripts themselves" "scripts/python-tests tests/scripts"
suite reference default programs "the reference pages are current" "scripts/generate-reference --check"

suite rust-gate gate nothing "Rust tests on real clusters, and slower unit tests" "scripts/rust-tests gate"
suite compat gate programs "data and interfaces of the releases" "scripts/python-tests tests/compat"
suite behaviour gate programs "the examples, exit codes and deployments of the releases" tests/compat/behaviour/run
suite ordinary gate programs "a fleet's repairs, RAID and retirement, a shared site's leases, and a GPU cloud's alerts and groups" "scripts/python-tests tests/ordinary -n 1"
suite disturbed-sample gate programs "some of those jobs, with restarts and takeovers between their steps" "scripts/python-tests tests/ordinary -n 2 --dist=loadfile --disturbed --sample --seed=1"
suite rustfmt gate nothing "formatting" "cargo fmt --all --check"
suite lint gate nothing "ruff, mypy, shellcheck, cargo-deny and cargo-machete" scripts/lint
# With a directory of its own, clippy does not hold the build lock of other suites.
clippy="cargo clippy --target-dir \"\${CARGO_TARGET_DIR:-target}/clippy\" --workspace --locked --quiet"
# --all-targets overrides --test, and omits a test that runs only by name.
suite clippy gate nothing "Rust lints" "$clippy --all-targets -- -D warnings && $clippy --test vm -- -D warnings"
suite deploy gate programs "virtual machine: enroll, inspect, clean, deploy" "tests/e2e-vm/run deploy"

# Faults of the cluster.
suite rust-long full-1 nothing "Rust tests with long faults, whole sites and the simulation" "scripts/rust-tests long"
suite chaos full-1 programs "ten minutes of faults on real processes" scripts/chaos

# Releases.
suite upgrade full-2 programs "upgrades from the last release: under load, host by host, after crashes, and back" scripts/upgrade-test
suite cuts full-2 programs "crashed sites of every release, with their events cut at each block" "BESSEMER_ALL_CUTS=1 scripts/python-tests tests/compat/test_cuts.py"
suite freeze full-2 programs "a trial freeze of the working tree" "tests/compat/freeze.py \"\$BESSEMER_BIN\" --trial"
suite release-files full-2 programs "the files of a release, and the hosted workflows" tests/release/run
suite package full-2 programs "Getting started, from the Debian package to SSH on a virtual machine" tests/first-hour/run

# The core.
suite simulation full-3 nothing "1,000 seeds of the simulation" scripts/simulate
suite search full-3 nothing "1,000 random command sequences against a model of the machines" "scripts/simulate search"
suite search-tenants full-3 nothing "1,000 such sequences among several projects" "scripts/simulate search --tenants"
suite copies full-3 nothing "every copy of a node against its original, after each command of 200 runs" "scripts/simulate --copies --seeds 50 && scripts/simulate search --copies --seeds 150"
suite search-disks full-3 nothing "every state of small machines, with the rules for disks" "scripts/simulate disks"
suite search-tenures full-3 nothing "a bounded search of the rules for tenures: one node, three projects" scripts/search-tenures

# Orders, clients and access.
suite model full-4 programs "orders in a changing world: regressions and fixed seeds" tests/model/run
suite failures full-4 programs "broken deployments name their causes; logs, consoles by SSH, BMC restarts" tests/failures/run
suite secrets full-4 programs "planted secrets in every response, page, log and bundle" tests/secrets/run
suite sdk full-4 programs "the Python SDK, its example controller, and Go stubs" tests/sdk/run
suite s3 full-4 programs "images from a real S3 server, and backups to it" tests/s3/run
suite oidc full-4 programs "sign-in, tokens and roles with a real OpenID Connect provider" tests/oidc/run
suite browser full-4 programs "the dashboard in Chromium" tests/dashboard/run

# New sequences of orders.
suite model-long full-5 programs "orders in a changing world: 30 minutes of new seeds" "tests/model/run --minutes 30"

# Deploy interfaces and images.
suite rust-peers full-6 nothing "Rust tests with Ironic's client and agent, Ansible, podman and other peers" "scripts/rust-tests peers"
suite cloud-init full-6 programs "Debian's cloud-init applies the host name and the address of a group's member" tests/ordinary/run-cloud-init
suite fuzz full-6 nothing "the parsers of untrusted bytes, a minute each" scripts/fuzz

# BMCs. Needs $BESSEMER_BMC_TREES.
suite vendors full-7 nothing "every BMC operation on recordings of real BMCs" "scripts/rust-tests vendors -E 'not test(qualify)'"
suite qualify-bmcs full-7 nothing "\`qualify\`: the levels read and boot on recordings of real BMCs" "scripts/rust-tests vendors qualify"
suite qualify full-7 programs "\`qualify\`: consent, failures and interrupts" "tests/qualify/run consent failures odd-bmc timeout old-mirror interrupts"
suite qualify-vm full-7 programs "virtual machines: all levels of \`qualify\`" "tests/qualify/run secure-boot bios-by-network proxy-and-console large-sectors"
suite baselines full-7 programs "firmware drift and rollouts of runbooks on sushy-tools, with a killed leader and conductor" tests/baselines/run
suite shutdown full-7 programs "virtual machine: unsynced data survives a rollout, \`apply\` and an undeployment" tests/shutdown/run
suite bmc-requests full-7 programs "the Redfish requests of a deployment, beside a real Ironic" tests/ironic/run-bmc-requests

# Booting.
suite vms full-8 programs "virtual machines: the scenarios of the tier \`part\`, with one ramdisk" "tests/e2e-vm/run --skip deploy"
suite ramdisk full-8 programs "the deploy ramdisk: Secure Boot, bonds, DHCPv6, newer kernels" tests/ramdisk/run

# Disks.
suite erasure full-9 programs "virtual machine: erasure of every medium, and the TPM" tests/erasure/run
suite used-servers full-9 programs "virtual machines as untidy as second-hand servers" tests/used-servers/run

# Playbooks.
suite playbooks full-10 programs "virtual machine: Ironic's stock Ansible playbooks" tests/playbooks/run
suite ansible full-10 programs "the Ansible collection openstack.cloud" tests/ironic/run-ansible

# OpenStack.
suite tempest full-11 programs "Ironic's own API tests" tests/ironic/run-tempest
suite ironic full-11 programs "the same client session against a real Ironic" tests/ironic/run
suite keystone full-11 programs "roles and projects of a real Keystone" tests/ironic/run-keystone
suite glance full-11 programs "images from a real Glance" tests/ironic/run-glance
suite nova full-11 programs "Nova's Ironic driver" tests/ironic/run-nova
suite import full-11 programs "import of a site from a real Ironic" tests/ironic/run-import
suite pilot full-11 programs "observation and takeover of a rack beside a real Ironic" tests/ironic/run-pilot
suite mock-pilot full-11 programs "takeovers from a mock of Ironic that fails or changes midway" tests/import-takeover/run

# Tenant networks.
suite networks full-12 programs "tenant networks on Open vSwitch, with ironic-networking and Neutron" tests/networks/run
suite nova-vifs full-12 programs "Nova's Ironic driver with a Neutron port, on Open vSwitch" "tests/networks/run nova"

# Running a site.
suite site-growth full-13 programs "hosts with systemd: growth, maintenance and faults of a site" "tests/site/run guide alerts day-two maintenance faults"
suite segmented full-13 programs "three hosts on separate networks: BMC addresses, site settings and a restore drill" tests/segmented/run

# Recovering a site.
suite site-recovery full-14 programs "hosts with systemd: loss, upgrade and restore of a site" "tests/site/run loss upgrade old-site disaster returning-hosts"

# Containers.
suite helm full-15 programs "the Helm chart on three Kubernetes nodes, and its upgrade; needs cgroup v1" tests/helm/run
suite compose full-15 programs "the cluster in containers, with faults; needs Docker" "deploy/compose/build --debug && tests/compose/run"

# kexec. Several suites, so that each stays within the time limit of CI.
suite kexec full-16 programs "virtual machines: kexec into Debian, with each boot loader and layout" "tests/kexec/run grub boot-partition xfs blscfg systemd-boot uki"
suite kexec-fallback full-16 programs "virtual machines: one firmware boot after a refused or silent kexec" "tests/kexec/run refused-kernel unknown-variable silent-system killed-conductor own-reset"
suite debian-13 full-16 programs "virtual machines: a current cloud-init with --kexec and --wait-for-boot" "tests/kexec/run debian-13-kexec debian-13-wait-for-boot"

# Ordinary jobs on a disturbed cluster.
suite disturbed full-17 programs "all jobs of \`ordinary\`, with restarts and takeovers between their steps" "scripts/python-tests tests/ordinary -n 1 --disturbed"

suite quick part nothing "the part of \`rust\` that needs no cluster and no other program" "scripts/rust-tests quick"
suite firmware part programs "virtual machine: the deploy ISO by BIOS and UEFI" "tests/e2e-vm/run firmware"
suite bios part programs "virtual machine: an MBR image" "tests/e2e-vm/run bios"
suite takeover part programs "virtual machine: a conductor dies during the write" "tests/e2e-vm/run takeover"
suite ipxe part programs "virtual machine: network boot" "tests/e2e-vm/run ipxe"
suite no-dhcp part programs "virtual machine: a network without DHCP" "tests/e2e-vm/run no-dhcp"
suite raid part programs "virtual machine: software RAID and erasure" "tests/e2e-vm/run raid"
suite ephemeral part programs "virtual machine: a system in memory" "tests/e2e-vm/run ephemeral"
suite bootc part programs "virtual machine: a bootable container" "tests/e2e-vm/run bootc"
suite old-raid part programs "virtual machine: a tenant's software RAID" "tests/used-servers/run foreign-arrays"
suite console-log part programs "virtual machine: a tenant's console log, by IPMI" "tests/used-servers/run console-log"
suite windows part programs "virtual machines: the partition layouts of Windows" "tests/e2e-vm/run windows"
suite parts part programs "virtual machine: a lost network card" "tests/e2e-vm/run parts"
suite site part programs "hosts with systemd: growth, loss, upgrade and restore of a site" tests/site/run

list_suites() {
    local name
    printf '%-16s %-8s %s\n' SUITE TIER TESTS
    for name in "${suites[@]}"; do
        printf '%-16s %-8s %s\n' "$name" "${suite_tier[$name]}" "${suite_summary[$name]}"
    done
}

list_shards() {
    printf '%s\n' "${suite_tier[@]}" | grep '^full-' | sort -uV
}

# suites_named NAME: prints the suite with that name, or the suites of that tier or shard.
suites_named() {
    local name
    for name in "${suites[@]}"; do
        case $1:${suite_tier[$name]} in
            "$name":* | "$1:$1" | gate:default | full:full-*) echo "$name" ;;
            all:default | all:gate | all:full-*) echo "$name" ;;
        esac
    done
}
