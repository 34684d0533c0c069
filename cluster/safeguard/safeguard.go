// Package safeguard names the checks that a test can leave out of a node, to prove that it fails without them.
// No flag or file sets them.
package safeguard

// Set is a set of checks.
type Set uint

// The checks that can be left out.
const (
	// ColdStartWait makes voters wait for each other after a cold start.
	ColdStartWait Set = 1 << iota
	// SaveLostLog compares a node's log with its leader's, and saves what the node must give up.
	SaveLostLog
	// SaveLostKeys tells the store of those losses, so that it saves its replicas.
	SaveLostKeys
	// LogFloor hides the entries of Raft's log that may conflict with a snapshot.
	LogFloor
	// BoundCommit keeps a follower from committing entries that an append has not proven.
	BoundCommit
)

// Has reports whether the set includes a check.
func (s Set) Has(check Set) bool { return s&check != 0 }
