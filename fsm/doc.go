// Package fsm is the replicated state of a Paceline cluster: its nouns, the
// commands that change them, and the machine that applies a log of commands to
// an immutable [State].
//
// The package is pure. Apply reads no clock, no random numbers, no
// environment and no map in map order; it starts no goroutine and does no I/O.
// Whatever is not deterministic (time, identifiers, placements) is an input
// that the proposer stamps into the command. Every node that applies the same
// log therefore holds the same State, byte for byte, which the rolling
// [State.Digest] checks at run time.
//
// The nouns carry their JSON tags and are the nouns of the HTTP API as well.
// Package client adds the types that are not replicated, such as requests and statuses.
//
// # Files
//
// A noun's type, validation and commands are in the files that begin with its
// name: "volume*" stands for volume.go, volumemove.go and so on. To see how a
// command works, read group.go, then tx.go and machine.go.
//
// The machine:
//
//	state and transactions   state, tx, machine, revision, precondition, settingsspan
//	commands                 command*, context, request, errors, names, pattern
//	log and snapshot formats entry, snapshot
//	feature levels           level*, deprecated
//	kinds, plan and apply    kind, description, apply, plan, difference
//
// The cluster:
//
//	nodes                    cluster, member, invitation, node, condition, drain, downnode, removal
//	node pools               nodepool*, poolmachine*, poolnode
//	access                   token*, instancetoken, reach, priority, accessreset, console, audit
//	alerts                   alert, notifier, outbox
//	backups and restores     backup*, restore*
//
// Programs:
//
//	templates                template, container, drivers, healthcheck, ports, filemount, reference, registry
//	artifacts and secrets    artifact*, secret*
//	groups                   group, placement, capacity, startorder, link, project, maintenance
//	instances                instance, launch*, protection, retention, outgoing, output
//	deploys and rollouts     deploy*, rollout*, update, stage, watch*
//	runs and crons           run*, cron*
//	volumes                  volume*, loaders
//	autoscaling              scaling, policy*, evaluation, round, history, memory, why, burst, overload, growth, suspension, zeroceiling
//
// Traffic:
//
//	services                 service*, internalservice, discover, pathprefix, site*, errorpage
//	HTTPS                    https*, certificate*, acme*
//	sessions and splits      session*, traffic, pools
//
// Data:
//
//	keyspaces                keyspace*, database, layout, slots, multi
//	shards                   shard*, split, reshard*
//	the built-in store       store*, replicas
//
// See DESIGN.md beside this file for the invariants and the rejected ideas.
package fsm
