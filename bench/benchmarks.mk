# The benchmarks' targets. The Makefile includes this file, so run them from the repository's root.

BUILD_BENCH = cd bench && CGO_ENABLED=0 $(GO) build -trimpath -ldflags '-s -w' -o ../bin/paceline-bench .
BUILD_ETCD  = cd bench && CGO_ENABLED=0 $(GO) build -trimpath -ldflags '-s -w' -o ../bin/etcd go.etcd.io/etcd/server/v3

##@ Benchmarks

bench: ## Run the Go package benchmarks
	$(GO) test -tags '$(TAGS)' -run '^$$' -bench . -benchmem $(PKGS)

bench-regress: build ## Compare CPU time, idle cost and a deploy with the last release, and fail if a row is worse (Linux); ARGS="-run write -baseline BINARY" selects
	$(BUILD_BENCH)
	bin/paceline-bench regress -paceline bin/paceline $(ARGS)

bench-core: build ## Compare with a three-node etcd; ARGS="-run writes -reps 1" selects parts
	$(BUILD_BENCH)
	$(BUILD_ETCD)
	bin/paceline-bench core -paceline bin/paceline -out bench/results/core.json $(ARGS)

bench-keys: build ## Compare the key-value store with a three-node etcd, and the Redis port with redis-server
	$(BUILD_BENCH)
	$(BUILD_ETCD)
	bin/paceline-bench redis -paceline bin/paceline
	bin/paceline-bench core -paceline bin/paceline -systems keys,etcd -run writes,reads -clients 1,64 -out bench/results/keys.json $(ARGS)

bench-durable: build ## Compare a service on durable keys with HAProxy and etcd or Redis, and the starters with the last release's; measure failovers, messages, tasks, listeners, indexes and alarms (Linux); ARGS="-run writes,machine" selects parts
	$(BUILD_BENCH)
	$(BUILD_ETCD)
	bin/paceline-bench durable -paceline bin/paceline $(ARGS)

bench-memory: build ## Compare the memory and CPU time of a million keys with the last release and with Redis (Linux); ARGS="-run keys" selects parts
	$(BUILD_BENCH)
	bin/paceline-bench memory -paceline bin/paceline $(ARGS)

bench-sharding: build ## Compare with Redis Cluster on a million keys while nodes join, fail and return; ARGS="-run join,redis" selects parts
	$(BUILD_BENCH)
	bin/paceline-bench sharding -paceline bin/paceline $(ARGS)

bench-fleet: build ## Measure joins, idle cost, a rollout and failures with 3, 25 and 50 agents (Linux, root); ARGS="-nodes 25 -idle 1m" shortens it, "-baseline BINARY" compares the idle cost
	$(BUILD_BENCH)
	bin/paceline-bench fleet -paceline bin/paceline $(ARGS)

bench-swarm: build ## Compare with Docker Swarm on three hosts of namespaces (Linux, root, dockerd); ARGS="-run scale,update -reps 1" selects parts
	$(BUILD_BENCH)
	cd bench && CGO_ENABLED=0 $(GO) build -trimpath -ldflags '-s -w' -o ../bin/ ./swarmapp
	bin/paceline-bench swarm -paceline bin/paceline $(ARGS)

bench-sim-fleet: ## Simulate 200 nodes with 10,000 instances in one process; NODES=50 for fewer
	GOMEMLIMIT=$(or $(GOMEMLIMIT),15GiB) $(BENCH) -timeout 2h -run TestLargeFleet -v ./internal/testing/sim -nodes $(or $(NODES),200)

bench-routing: build ## Compare the proxy with the last release, haproxy, nginx and caddy (Linux); tools/install-bench-peers.sh installs the peers
	$(BUILD_BENCH)
	bin/paceline-bench routing -paceline bin/paceline -out bench/results/routing.json $(ARGS)

bench-tls: ## Run the TLS sections of bench-routing in a short form; ARGS="-profile bin/profiles" saves the node's CPU profiles
	@$(MAKE) --no-print-directory bench-routing ARGS='-run tls,handshake,http2,http2-rate,certificates -reps 3 -dur 1s -warm 300ms -out bench/results/tls.json $(ARGS)'

bench-scaling: ## Compare the autoscaler with models of HPA, Knative, AWS and others; SEED=2 generates different loads
	$(BENCH) -timeout 60m -run TestFigures -v ./scaling/backtest -seed $(or $(SEED),1)
	$(GO) test -count=1 -tags '$(TAGS)' -run 'TestLostLeaders|TestCostOfARound|TestStateOfAGroup' -v ./scaling -groups 1000

bench-pools: ## Replay recorded load on a node pool and compare its node-hours with foresight's; time the pool planner
	$(BENCH) -timeout 30m -run TestPoolFigures -v ./scaling/backtest
	$(GO) test -count=1 -tags '$(TAGS)' -run '^$$' -bench Plan ./scaling/pool/poolplan

bench-rollout: SEEDS = 500
bench-rollout: ## Benchmark rollouts under load, with bad versions and with 500 leader failures (Linux)
	$(BENCH) -parallel 1 -timeout 30m -run TestRollout -v ./e2e
	$(BENCH) -timeout 30m -run 'TestRollouts$$' -v ./internal/testing/sim

bench-deploy: ## Benchmark how plain deploys of bad and good versions are judged under load; RUNS=10 of each (Linux, root for the memory case)
	$(BENCH) -timeout 30m -run TestDeployFigures -v ./scaling/canary
	$(GO) test -count=1 -tags '$(TAGS)' -run '^$$' -bench Comparison ./routing/proxy
	$(BENCH) -timeout 45m -run 'TestPlainDeployFigures|TestPartialHarm' -v ./e2e -deploy-runs $(or $(RUNS),10)

bench-canary: ## Benchmark canary analysis on 10,000 generated canaries, then bad versions and traffic splits on real proxies (Linux)
	$(BENCH) -timeout 30m -run TestFigures -v ./scaling/canary
	$(BENCH) -parallel 4 -timeout 30m -run TestCanary -v ./e2e

bench-volumes: ## Measure PostgreSQL's downtime in a deploy and in a move of 1 GiB, against its own restart (Linux, root)
	e2e/apps/install.sh
	$(BENCH) -timeout 30m -run TestVolumeFigures -v ./e2e/apps

bench-backup: ## Compare the backup and restore of 1 GiB in 100,000 files with restic (Linux, root, restic); FILES=10000 for fewer
	$(BENCH) -timeout 30m -run TestFileBackupFigures -v ./e2e -backup-files $(or $(FILES),100000) $(ARGS)

measure-vanish: ## Measure how long an unreachable or frozen node stalls clients (needs root), and how gossip handles packet loss
	$(BENCH) -timeout 30m -run TestMeasureVanish -v ./e2e
	$(BENCH) -timeout 60m -run TestMeasureGossip ./internal/testing/sim -v -gossip.hours 6

bench-ui: ## Measure each web UI page's update time on a large cluster, and its memory use over an hour of events
	cd e2e/browser && $(GO) test -run '^$$' -bench . -benchtime 1x

bench-faults: ## Measure failovers, a cluster short of CPU, backups and idle memory with real processes (Linux)
	$(BENCH) -timeout 2h -run 'TestMeasureFailover|TestMeasureDurable|TestMeasureStore|TestMeasureSlowReplica|TestMeasureStarved|TestMeasureBackup|TestIdleMemory' -v ./e2e $(ARGS)
