# shellcheck shell=bash
# The table of test suites, for scripts/test. Source this file from the root of the repository.

suites=()
declare -A suite_group suite_needs suite_summary suite_command

# suite NAME GROUP NEEDS SUMMARY COMMAND
#   GROUP  default: scripts/test runs it; ci: CI also runs it; slow: CI runs two of these;
#          release, daily: only on request
#   NEEDS  `programs` if scripts/test must build them and install the test tools, or else `nothing`
# shellcheck disable=SC2034 # scripts/test reads the table.
suite() {
    suites+=("$1")
    suite_group[$1]=$2
    suite_needs[$1]=$3
    suite_summary[$1]=$4
    suite_command[$1]=$5
}

suite quick daily nothing "the part of \`rust\` that needs no cluster and no other program" "scripts/rust-tests quick"

suite rust default nothing "unit tests, and integration tests on real processes" "scripts/rust-tests default"
suite compat default programs "data and interfaces of the releases" "python3 -m unittest discover -s tests/compat"
suite scripts default nothing "the test scripts themselves" "python3 -m unittest discover -s tests/scripts"
suite reference default programs "the reference pages are current" "scripts/generate-reference --check"

suite rust-long ci nothing "the other Rust tests: outside peers, long faults, the simulation" "scripts/rust-tests long"
suite vendors ci nothing "every BMC operation on recordings of real BMCs" "scripts/rust-tests vendors -E 'not test(qualify)'"
suite behaviour ci programs "the examples, exit codes and deployments of the releases" tests/compat/behaviour/run
suite rustfmt ci nothing "formatting" "cargo fmt --all --check"
suite lint ci nothing "ruff, mypy, shellcheck, cargo-deny and cargo-machete" scripts/lint
suite clippy ci nothing "Rust lints" "cargo clippy --workspace --all-targets --test vm --locked --quiet -- -D warnings"
suite freeze ci programs "a trial freeze of the working tree" "tests/compat/freeze.py \"\$BESSEMER_BIN\" --trial"
suite tempest ci programs "Ironic's own API tests" tests/ironic/run-tempest
suite model ci programs "orders in a changing world: regressions and fixed seeds" tests/model/run
suite secrets ci programs "planted secrets in every response, page, log and bundle" tests/secrets/run
suite failures ci programs "broken deployments name their causes; logs, consoles by SSH, BMC restarts" tests/failures/run
suite s3 ci programs "images from a real S3 server, and backups to it" tests/s3/run
suite oidc ci programs "sign-in, tokens and roles with a real OpenID Connect provider" tests/oidc/run
suite sdk ci programs "the Python SDK, its example controller, and Go stubs" tests/sdk/run
suite deploy ci programs "virtual machine: enroll, inspect, clean, deploy" "tests/e2e-vm/run deploy"
suite old-raid ci programs "virtual machine: a tenant's software RAID" "tests/used-servers/run foreign-arrays"

suite firmware slow programs "virtual machine: the deploy ISO by BIOS and UEFI" "tests/e2e-vm/run firmware"
suite bios slow programs "virtual machine: an MBR image" "tests/e2e-vm/run bios"
suite takeover slow programs "virtual machine: a conductor dies during the write" "tests/e2e-vm/run takeover"
suite ipxe slow programs "virtual machine: network boot" "tests/e2e-vm/run ipxe"
suite no-dhcp slow programs "virtual machine: a network without DHCP" "tests/e2e-vm/run no-dhcp"
suite raid slow programs "virtual machine: software RAID and erasure" "tests/e2e-vm/run raid"
suite ephemeral slow programs "virtual machine: a system in memory" "tests/e2e-vm/run ephemeral"
suite bootc slow programs "virtual machine: a bootable container" "tests/e2e-vm/run bootc"
suite erasure slow programs "virtual machine: erasure of every medium, and the TPM" tests/erasure/run
suite used-servers slow programs "virtual machines as untidy as second-hand servers" tests/used-servers/run
suite qualify slow programs "\`qualify\`: consent, failures, interrupts, and the first guide" "tests/qualify/run consent failures interrupts guide"
suite qualify-bmcs slow nothing "\`qualify\`: the levels read and boot on recordings of real BMCs" "scripts/rust-tests vendors qualify"
suite qualify-vm slow programs "virtual machines: all levels of \`qualify\`" "tests/qualify/run secure-boot bios-by-network proxy-and-console large-sectors"
suite browser slow programs "the dashboard in Chromium" tests/dashboard/run
suite networks slow programs "tenant networks on Open vSwitch, with ironic-networking and Neutron" tests/networks/run
suite mock-pilot slow programs "takeovers from a mock of Ironic that fails or changes midway" tests/import-takeover/run
suite package slow programs "from the Debian package to SSH on a virtual machine" tests/first-hour/run
suite upgrade slow programs "a rolling upgrade from the last release, under load" scripts/upgrade-test

suite semver release nothing "the public API of the libraries, by cargo-semver-checks" scripts/semver-checks
suite ramdisk release programs "the deploy ramdisk: Secure Boot, bonds, DHCPv6, newer kernels" tests/ramdisk/run
suite playbooks release programs "virtual machine: Ironic's stock Ansible playbooks" tests/playbooks/run
suite site release programs "hosts with systemd: growth, loss, upgrade and restore of a site" tests/site/run
suite helm release programs "the Helm chart on a Kubernetes control plane" tests/helm/run
suite compose release programs "the cluster in containers, with faults; needs Docker" "deploy/compose/build --debug && tests/compose/run"
suite ironic release programs "the same client session against a real Ironic" tests/ironic/run
suite keystone release programs "roles and projects of a real Keystone" tests/ironic/run-keystone
suite glance release programs "images from a real Glance" tests/ironic/run-glance
suite nova release programs "Nova's Ironic driver" tests/ironic/run-nova
suite nova-vifs release programs "Nova's Ironic driver with a Neutron port, on Open vSwitch" "tests/networks/run nova"
suite ansible release programs "the Ansible collection openstack.cloud" tests/ironic/run-ansible
suite import release programs "import of a site from a real Ironic" tests/ironic/run-import
suite pilot release programs "observation and takeover of a rack beside a real Ironic" tests/ironic/run-pilot
suite bmc-requests release programs "the Redfish requests of a deployment, beside a real Ironic" tests/ironic/run-bmc-requests
suite simulation release nothing "1,000 seeds of the simulation" scripts/simulate
suite search release nothing "1,000 random command sequences against a model of the machines" "scripts/simulate search"
suite search-tenants release nothing "1,000 such sequences among several projects" "scripts/simulate search --tenants"
suite same-core release nothing "the core against that of 93a28b3b, byte for byte" scripts/compare-core
suite model-long release programs "orders in a changing world: 30 minutes of new seeds" "tests/model/run --minutes 30"
suite chaos release programs "ten minutes of faults on real processes" scripts/chaos
suite fuzz release nothing "the parsers of untrusted bytes, a minute each" scripts/fuzz

list_suites() {
    local name
    printf '%-12s %-8s %s\n' SUITE GROUP TESTS
    for name in "${suites[@]}"; do
        printf '%-12s %-8s %s\n' "$name" "${suite_group[$name]}" "${suite_summary[$name]}"
    done
}

# suites_named NAME: prints the suite with that name, the suites of that group, or all.
suites_named() {
    local name
    for name in "${suites[@]}"; do
        if [[ $1 == all || $1 == "$name" || $1 == "${suite_group[$name]}" ]]; then
            echo "$name"
        fi
    done
}

# pick_two HASH NAME...: prints two different names, chosen by a commit's hash.
pick_two() {
    local names=("${@:2}")
    local count=${#names[@]}
    local first=$((16#${1:0:6} % count))
    local second=$(((first + 1 + 16#${1:6:6} % (count - 1)) % count))
    printf '%s\n' "${names[first]}" "${names[second]}"
}
