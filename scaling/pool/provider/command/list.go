package command

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/pool/provider"
)

const (
	// endOfList is the last line of a list. Without it, no output would read as no machines.
	endOfList = "end"
	// maxListBytes holds more than 6,000 machines.
	maxListBytes = 1 << 20
)

// parseList reads one line "MACHINE POOL CLUSTER" for each machine, and then [endOfList]. Each line names the cluster
// that the machine is tagged with, so a script that forgets to filter fails instead of offering others' machines for deletion.
func parseList(text, cluster string) ([]provider.Machine, error) {
	var machines []provider.Machine
	isComplete := false

	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		fields := strings.Fields(line)

		switch {
		case line == "":
		case isComplete:
			return nil, fmt.Errorf("line %d of the list follows %q: %.80q", i+1, endOfList, line)
		case line == endOfList:
			isComplete = true
		case len(fields) != 3 || !fsm.ValidName(fields[0]) || !fsm.ValidName(fields[1]):
			return nil, fmt.Errorf("line %d of the list is not MACHINE POOL CLUSTER: %.80q", i+1, line)
		case fields[2] != cluster:
			return nil, fmt.Errorf("line %d of the list is not a machine of cluster %s: %.160q", i+1, cluster, line)
		default:
			machines = append(machines, provider.Machine{ID: fields[0], Pool: fields[1]})
		}
	}

	if !isComplete {
		return nil, errors.New(`the list is incomplete: its last line must be "end"`)
	}
	return machines, nil
}
