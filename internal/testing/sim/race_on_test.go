//go:build race

package sim_test

import (
	"slices"

	"github.com/pacelinehq/paceline/internal/testing/sim"
)

// faults leaves out new addresses: hashicorp/raft reads a peer without its lock while the address changes.
// `make sim` has them.
func faults() []sim.FaultKind {
	return slices.DeleteFunc(sim.FaultKinds(), func(k sim.FaultKind) bool { return k == sim.Renumber })
}

// raceDetector says that the race detector is on.
const raceDetector = true
