# The parts of "make nightly". Each should take at most 30 minutes, so long ones have slices with different seeds or tests.

# The tests that have a part of their own, by the start of their names.
readonly SIM_SEEDS=Seeds SIM_DEPLOYS='Rollouts|Sets|Volumes' SIM_CRONS=ScheduledRuns SIM_ELECTIONS=MajorityElects SIM_REPAIRS='Repairs|PowerCuts|MultiDisks' SIM_REVERTS=Reverts
readonly SIM_RESHARDS=ReshardSeeds SIM_POOLS='Pool|PlantedPool' SIM_DURABLE=DurableKeys SIM_TURNS=Turns
readonly UPGRADES='RollingUpgrade|StopAllUpgrade|HeldUpgrade|UpgradeInPlace|Older|NodeReturnsToMixedCluster|LastRelease' MEASURE=Measure BAD_DEPLOYS='PlainDeployFigures|PartialHarm'
readonly SOAK=HealthyHour EVENTS=Events BAD_WEEK=BadWeek SYSTEMS='Systemd|Install|Ansible' RESTORES=RestoresUnderFaults
readonly COMPOSE_TESTS=Compose TOUR=ComposeTour CROWDS=Crowds TRANSFERS=Transfers HEALTH='AbsentAgent|Overload'
readonly DEMOS='Demo|PoolDemo|PortableDemo|ReadmeSession' RESTARTS=RestartsTellTheTruth
readonly PATRONI=ReplicatedPostgres SENTINEL=ReplicatedRedis GALERA=ReplicatedGalera COMPOSE_FILES='(ComposeFiles|ThreeMachinesGuide)' SHOP=Shop NETWORK='(PrivateNetwork|MoveToPrivateNetwork)' CLUSTER='Cluster(OverSSH|Create)'
readonly STATE_IN_PROXY='OneVisitorsErrors|PlannedMoves'
readonly STEADY_SHARDS=SteadyShards ALARMS=Alarms CHECKOUT=Checkout LISTENERS=Listeners ON_DISK=OnDiskOutgrowsMemory
readonly HISTORIES=CommittedEntriesMatch ROLLOUTS='RandomRollouts|RandomWatches' FLEETS=FullFleets

# nightly_parts is the table of the parts. It calls its argument for each row with:
#   the part's name, its number of slices, what to install for it (see install_for), what it covers, and its command.
# What CI leaves to the nightly tier comes first. Run such a part when you change one of the paths that it names.
# The command finds its name in PART and its slice in SLICE.
nightly_parts() {
  local row=$1
  $row race 1 race 'any package with goroutines, above all cluster, keyvalue/store, routing/proxy and durablekeys/turns: the race detector' race_all
  $row upgrades 1 e2e 'fsm, cluster, cmd/node and what nodes store or send each other: the binaries of releases, beside and before this one' all_upgrades
  $row apps 1 apps "routing, backup, volumes, keyvalue/resp, httpapi's OpenAPI document, examples and e2e/{apps,redis,openapi}: other people's programs" test_apps
  $row browser 1 browser 'httpapi/ui, httpapi/signin and e2e/browser: the web UI in Chromium' step browser test_module e2e/browser
  $row modules 1 - 'routing/xds, cmd/paceline-xds and bench: their tests; staticcheck in all modules beside the main one' test_side_modules

  $row packages 1 e2e 'the long forms of the in-process packages' long_packages
  $row rollouts 1 - 'the planner in random rollouts and watches' part make test-packages PKGS=./scaling ARGS="-run '^Test($ROLLOUTS)'"
  $row histories 1 - "cluster's logs through 500 histories of partitions, snapshots and elections" part make test-packages PKGS=./cluster ARGS="-run '^Test$HISTORIES'"
  $row fleets 2 - 'the planner on 80,000 random fleets that lack capacity' full_fleets
  $row mutations 1 - 'the rules of the planners, of replication and of backups' part make mutations
  $row models 2 - 'a million random walks each through sharding/replica and sharding/multi' model_walks
  $row race-long 1 race 'the long forms of cluster, the CLI, audit and backup, under the race detector' race_long
  $row race-sim 2 race '50 seeds of the simulation, under the race detector' race_simulation
  $row fuzz 26 - 'the readers of untrusted input, with ten million inputs each' fuzz_slice
  $row platforms 1 - 'all packages, built for Windows and vetted for macOS' other_platforms

  $row sim 1 - "the simulation's own checks, by planted bugs; gossip, outages and the diagnosis" other_simulations
  $row sim-seeds 12 - 'cluster, fsm, scaling and sharding under random faults' part simulate_slice 168 "$SIM_SEEDS"
  $row sim-deploys 8 - 'rollouts, sets and volumes through leader losses' part simulate_slice 252 "$SIM_DEPLOYS"
  $row sim-reshards 8 - 'reshards in keyvalue/store' part simulate_slice 252 "$SIM_RESHARDS"
  $row sim-durable 2 - 'durable keys and their alarms: durablekeys and keyvalue/store' part simulate_slice 252 "$SIM_DURABLE"
  $row sim-turns 2 - 'turns, their receipts and messages: durablekeys and keyvalue/store' part simulate_slice 252 "$SIM_TURNS"
  $row sim-crons 1 - 'scaling/cron through leader losses' part simulate "$SIM_CRONS"
  $row sim-elections 2 - 'elections in cluster' part simulate_slice 10000 "$SIM_ELECTIONS"
  $row sim-repairs 1 - 'repairs in scaling, and power cuts in keyvalue/store' part simulate "$SIM_REPAIRS"
  $row sim-reverts 1 - 'reverted disks in cluster and keyvalue/store' part simulate "$SIM_REVERTS"
  $row sim-pools 1 - 'scaling/pool' part simulate "$SIM_POOLS"

  $row e2e 5 e2e-all 'the whole binary under all faults, and the long guides' other_e2e
  $row restarts 1 - 'cluster, httpapi and routing through 200 restarts under load' part e2e "$RESTARTS"
  $row health 1 e2e 'working instances through five minutes of overload, or without their agent' part e2e "$HEALTH"
  $row demos 1 e2e "cmd/app/demo and the README's session" part e2e "$DEMOS"
  $row compose 1 e2e 'docker-compose.yml under faults, and cmd/cli/composecmd' part e2e "$COMPOSE_TESTS" "$TOUR"
  $row tour 1 e2e "docs/tour.md and the README's failover, on 15 new clusters" part e2e "$TOUR"
  $row crowds 1 e2e 'the proxy with more clients than a node can hold' part e2e "$CROWDS"
  $row visitors 1 e2e "sessions through one visitor's errors, and uploads and gRPC calls through moves of shards" part e2e "$STATE_IN_PROXY"
  $row steady-shards 1 nftables 'no false failover of shards, for ten minutes beside busy loops and ten with packet loss' part e2e "$STEADY_SHARDS"
  $row alarms 1 e2e 'the limits of alarms, and deploys that break only alarms or only clients' part e2e "$ALARMS"
  $row checkout 1 e2e-all "tasks, late responses and other groups' messages: 5,000 orders under all faults, and examples/checkout" part e2e "$CHECKOUT"
  $row traces 1 - "a checkout as one trace, in a program with OpenTelemetry's library" test_traces
  $row listeners 1 e2e-all "200 WebSockets and event streams under all faults, the chat starters, and a task's progress" part e2e "$LISTENERS"
  $row on-disk 1 e2e '2.5 GiB of durable keys on nodes of 256 MiB: a kill, a join, a reshard, an export and a restore' part e2e "$ON_DISK"
  $row transfers 1 e2e '201 transfers of leadership' part e2e "$TRANSFERS"
  $row measure 2 e2e 'failovers, backups and starved nodes; in the second slice, bad deploys' measure_slice
  $row soak 1 e2e 'an hour without a false alarm; it needs a quiet machine' part e2e "$SOAK"
  $row events 1 strace 'the diagnosis of 44 ordinary events, from a flapping link to a full disk' part e2e "$EVENTS"
  $row bad-week 1 e2e 'the verdict on slow faults, leaks and outages elsewhere, and what the autoscaler and the proxy do about them' part e2e "$BAD_WEEK"
  $row systems 1 systems 'systemd, the packages and Ansible' part e2e "$SYSTEMS"

  $row compose-files 1 e2e 'three products under Docker Compose and under Paceline, and docs/three-machines.md' part apps "$COMPOSE_FILES"
  $row network 1 network 'cmd/node/privatenet: three public machines, probed from a fourth and captured, before and after a reboot; the move of a running cluster, with systemd' part apps "$NETWORK"
  $row cluster 1 servers 'cmd/cli/{machines,ssh,logins} and deploy/systemd: from empty servers to HTTPS, and on to an upgrade, over SSH' part apps "$CLUSTER"
  $row shop 1 e2e 'volumes and backups, with a shop on PostgreSQL' part apps "$SHOP"
  $row restores 1 e2e 'a fault at each step of loading a dump into a running instance' part apps "$RESTORES/dump"
  $row restores-stopped 1 e2e 'the same for restores before the instance starts' part apps "$RESTORES" /dump
  $row replicated 1 e2e 'a set with Patroni: deploys, drains and restores' part apps "$PATRONI" '/(power|freeze|cut)'
  $row failovers 1 e2e "that set's name through 9 power cuts" part apps "$PATRONI/power"
  $row freezes 1 e2e 'the same with 9 frozen machines and 9 partitions' part apps "$PATRONI/(freeze|cut)"
  $row sentinel 1 e2e 'the recipe for Redis with Sentinel' part apps "$SENTINEL"
  $row galera 1 e2e 'a set of MariaDB with Galera: a deploy and a power cut' part apps "$GALERA"
}

# part COMMAND... runs a command as the one step of the part.
part() { step "$PART" "$@"; }

# e2e TESTS [SKIPPED] and apps TESTS [SKIPPED] run the tests whose names begin so.
e2e() { make test-e2e ARGS="-run '^Test($1)' ${2:+-skip '^Test($2)'}"; }
apps() { make test-apps ARGS="-run '^Test$1' ${2:+-skip '$2'}"; }

simulate() { make sim ARGS="-run '^Test($1)'"; }

# simulate_slice SEEDS TESTS runs this slice's seeds. Some tests take a quarter or a sixth of them, so a slice has a multiple of 12.
simulate_slice() {
  local seeds=${SEEDS:-$1}
  make sim SEEDS="$seeds" ARGS="-run '^Test($2)'" SIM_PKG="./internal/testing/sim -args -seed $(((SLICE - 1) * seeds + 1))"
}

other_simulations() {
  part make sim ARGS="-skip '^Test($SIM_SEEDS|$SIM_DEPLOYS|$SIM_CRONS|$SIM_ELECTIONS|$SIM_REPAIRS|$SIM_REVERTS|$SIM_RESHARDS|$SIM_POOLS|$SIM_DURABLE|$SIM_TURNS|Rules)'"
}

long_packages() {
  part make test-packages SKIP="^Test($ROLLOUTS|$FLEETS|$HISTORIES)"
  step every-value make test-every-value
  step other-models make models SKIP=^TestWalks
}

full_fleets() {
  local seeds=${SEEDS:-40000}
  part make test-packages SEEDS="$seeds" ARGS="-run ^Test$FLEETS" OTHER_PKGS="./scaling -args -seed $(((SLICE - 1) * seeds))"
}

model_walks() {
  local seeds=${SEEDS:-500000}
  part make models SEEDS="$seeds" ARGS='-run ^TestWalks' MODEL_PKGS="./sharding/replica ./sharding/multi -args -seed $(((SLICE - 1) * seeds))"
}

race_all() {
  part make race TIER=ci
  step race-xds test_module routing/xds -race
}

test_apps() {
  if e2e/apps/install.sh; then
    step apps make test-apps ARGS="-skip '^Test($RESTORES|$PATRONI|$SENTINEL|$GALERA|$COMPOSE_FILES|$SHOP|$NETWORK|$CLUSTER)'"
  else
    skip apps "needs the programs of e2e/apps/install.sh"
  fi
  step redis-clients test_module e2e/redis
  step generated-client test_module e2e/openapi
}

test_traces() { step traces test_module e2e/otel; }

test_side_modules() {
  step xds test_module routing/xds
  step xds-program test_module cmd/paceline-xds
  step bench test_module bench
  step staticcheck-modules in_each_module check_module
}

# check_module verifies a module's downloads. It builds a module beside the main one, and runs staticcheck there.
check_module() {
  GOWORK=off go mod verify
  if has_side_code; then
    go build -tags "$TAGS" -o /dev/null ./...
    "$(lint_tool staticcheck)" -tags "$TAGS" ./...
  fi
}

# Seed 8 has found a bug under the race detector.
race_long() {
  part make race RACE_PKGS='./cluster ./cmd/cli ./monitoring/audit ./backup' ARGS="-skip '^Test$HISTORIES'"
  step race-seed make race RACE_PKGS='./internal/testing/sim -args -seed 8 -load 25s' TIER=quick SEEDS=
}

race_simulation() {
  local seeds=${SEEDS:-25}
  part make race SEEDS="$seeds" ARGS='-run TestSeeds' RACE_PKGS="./internal/testing/sim -args -seed $(((SLICE - 1) * seeds + 1))"
}

# Each of the first 22 slices has one target, and further targets go to the first slices again. The slow targets
# also have the last slices, and the slices of a target share its inputs.
fuzz_slice() {
  local slow=(cmd/node/config:FuzzResolve httpapi:FuzzPutTemplate httpapi:FuzzPutTemplate keyvalue/resp/internal/luascript:FuzzParsers)
  local first=22 all_inputs=10000000 targets slices
  if ((SLICE > first)); then
    targets=${slow[SLICE - first - 1]}
  else
    targets=$(make --silent fuzz-targets | awk -v slice="$SLICE" -v first=$first 'NR % first == slice % first' | xargs)
  fi

  slices=$(printf '%s\n' "$targets" "${slow[@]}" | grep -cxF "$targets")
  part make fuzz FUZZ="$targets" FUZZTIME="${FUZZTIME:-$(((all_inputs + slices - 1) / slices))x}"
}

other_platforms() {
  step windows make build-windows
  step darwin make vet-darwin
}

# The tests without a part of their own are divided by the start of their names into slices of similar length.
other_e2e() {
  local slices=('[A-F]' '[G-Q]' R 'S[a-h]' 'S[^a-h]|[^A-S]')
  part e2e "${slices[SLICE - 1]}" "$RESTARTS|$HEALTH|$DEMOS|$COMPOSE_TESTS|$CROWDS|$STATE_IN_PROXY|$STEADY_SHARDS|$ALARMS|$CHECKOUT|$LISTENERS|$ON_DISK|$TRANSFERS|$UPGRADES|$MEASURE|$BAD_DEPLOYS|$SOAK|$EVENTS|$BAD_WEEK|$SYSTEMS"
}

all_upgrades() { part e2e "$UPGRADES"; }

measure_slice() {
  local slices=("$MEASURE" "$BAD_DEPLOYS")
  part e2e "${slices[SLICE - 1]}"
}
