// Package fsm is the replicated state of a Paceline cluster: its nouns, the
// commands that change them, and the machine that applies a log of commands to
// an immutable [State].
//
// Its resources and errors, which package client returns, are stable. The commands and the machine
// can change in any release.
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
// Each file's name begins with its topic: volume.go has the type, and
// volume_move.go has one part of its rules. To see how a command works, read
// group.go, then machine_tx.go and machine.go.
//
// See DESIGN.md beside this file for the invariants and the rejected ideas.
package fsm
