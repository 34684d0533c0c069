// Package conditions finds the faults of a node that is still reachable, such as a full disk, and records
// them in the replicated state.
//
// On every node, a [Monitor] runs checks in the background and keeps their results in memory, so it can
// respond while the disk hangs. On the leader, a [Recorder] asks all monitors and writes what has changed.
// A fault becomes a condition when it is seen twice, and ends when it has not been seen for 10 seconds, so
// one that flaps is one condition and one write.
package conditions
