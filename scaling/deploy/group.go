package deploy

import (
	"fmt"
	"strconv"

	"github.com/pacelinehq/paceline/fsm"
)

// CompleteSizes adds to the patch of a group the limits that follow from it. A new group, for which before
// is nil, has one instance by default, and a minimum raises a lower maximum that is not named.
func CompleteSizes(before *fsm.Group, patch map[string]any) {
	maxSize := 0
	if before != nil {
		maxSize = before.MaxSize
	} else if patch["minSize"] == nil {
		patch["minSize"] = 1
	}

	minSize, err := strconv.Atoi(fmt.Sprint(patch["minSize"])) // an int or a json.Number
	if err == nil && patch["maxSize"] == nil && max(minSize, 1) > maxSize {
		patch["maxSize"] = max(minSize, 1)
	}
}
