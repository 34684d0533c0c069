//go:build !race

package sim_test

import "github.com/pacelinehq/paceline/internal/testing/sim"

// raceDetector says that the race detector is off.
const raceDetector = false

// faults are all kinds.
func faults() []sim.FaultKind { return nil }
