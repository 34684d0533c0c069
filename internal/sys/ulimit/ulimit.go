// Package ulimit has the bounds up to which a node honours the ulimits and the limit of processes that containers ask for.
package ulimit

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

const (
	// Unlimited is the value of a limit or a bound that limits nothing.
	Unlimited = -1
	// Pids is the name of the bound on a container's processes and threads.
	Pids = "pids"
)

// Bounds are the highest limits that a node allows, by name. A name that it lacks has its default.
type Bounds map[string]int64

// defaults bound the limits that take kernel resources from the whole machine, or give priority over the node. Docker leaves
// most others unlimited, and a container's memory limit covers locked memory.
var defaults = Bounds{
	"nofile": 1 << 20, Pids: 16384, "sigpending": 65536, "msgqueue": 819200, "nice": 0, "rtprio": 0,
	"core": Unlimited, "cpu": Unlimited, "data": Unlimited, "fsize": Unlimited, "locks": Unlimited, "memlock": Unlimited,
	"nproc": Unlimited, "rss": Unlimited, "rttime": Unlimited, "stack": Unlimited,
}

// Parse reads bounds of the form NAME=NUMBER.
func Parse(texts []string) (Bounds, error) {
	bounds := Bounds{}
	for _, text := range texts {
		name, number, _ := strings.Cut(text, "=")
		if _, isKnown := defaults[name]; !isKnown {
			return nil, fmt.Errorf("%q must begin with one of %s", text, strings.Join(slices.Sorted(maps.Keys(defaults)), ", "))
		}

		bound, err := strconv.ParseInt(number, 10, 64)
		if err != nil || bound < Unlimited || (name == Pids && bound == 0) { // to an engine, 0 processes mean no limit
			return nil, fmt.Errorf("%q must be NAME=NUMBER, such as nofile=65536, or NAME=-1 for no bound", text)
		}
		bounds[name] = bound
	}
	return bounds, nil
}

// Clamp returns a limit, or its bound if that is lower.
func (b Bounds) Clamp(name string, limit int64) int64 {
	bound, isSet := b[name]
	if !isSet {
		bound = defaults[name]
	}

	if bound != Unlimited && (limit == Unlimited || limit > bound) {
		return bound
	}
	return limit
}
