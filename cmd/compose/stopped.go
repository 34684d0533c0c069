package compose

import (
	"fmt"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
)

// A stopped service is a group with maxSize 0, so that neither a policy nor a request starts it. A label keeps the size
// that it had, so `compose start` needs no file. An apply replaces sizes and labels, and so starts the service too.

const (
	stoppedLabel = "compose.stopped"
	// The label's value is everyNodeSize, or has the sizeFormat.
	everyNodeSize = "every-node"
	sizeFormat    = "min-%d.desired-%d.max-%d"
)

// IsStopped reports whether a group has been stopped with [StopPatch], and has not been resized since.
func IsStopped(g *fsm.Group) bool { return g != nil && !HasSize(g) && g.Labels[stoppedLabel] != "" }

// HasSize reports whether a group may have instances. A task may not, nor may a stopped service.
func HasSize(g *fsm.Group) bool { return g.MaxSize > 0 || g.EveryNode }

// StopPatch returns the merge patch that stops a group which has a size.
func StopPatch(g *fsm.Group) map[string]any {
	if g.EveryNode {
		return emptyPatch(everyNodeSize)
	}
	return emptyPatch(fmt.Sprintf(sizeFormat, g.MinSize, g.Desired, g.MaxSize))
}

// emptyPatch returns the merge patch that leaves a group no instance. label is the size to return to; "" for none.
func emptyPatch(label string) map[string]any {
	patch := map[string]any{"minSize": 0, "desired": 0, "maxSize": 0, "everyNode": nil}
	if label != "" {
		patch["labels"] = map[string]any{stoppedLabel: label}
	}
	return patch
}

// StartPatch returns the merge patch that gives a stopped group its earlier size.
func StartPatch(g *fsm.Group) (map[string]any, error) {
	size, err := sizeBeforeStop(g)
	if err != nil {
		return nil, fsm.Errorf(fsm.Conflict, "group", g.Name, "has no size in its label %s", stoppedLabel).WithHint("start it with the size of its file: paceline compose up -d")
	}
	return map[string]any{
		"minSize": size.MinSize, "desired": size.Desired, "maxSize": size.MaxSize, "everyNode": size.EveryNode,
		"labels": map[string]any{stoppedLabel: nil},
	}, nil
}

// sizeBeforeStop returns a group that has only the size from a stopped group's label.
func sizeBeforeStop(g *fsm.Group) (size fsm.Group, err error) {
	if g.Labels[stoppedLabel] == everyNodeSize {
		return fsm.Group{EveryNode: true}, nil
	}
	_, err = fmt.Sscanf(g.Labels[stoppedLabel], sizeFormat, &size.MinSize, &size.Desired, &size.MaxSize)
	return size, err
}

// holdStopped keeps stopped services stopped during the apply, with the size of their file in the label. The caller then starts
// them in order, which the cluster does only for new versions. A service that a running one depends on is not held, or a
// migration would run without its database.
func (t *translation) holdStopped() {
	isNeeded := map[string]bool{}
	for _, s := range slices.Backward(t.services) {
		existing := t.facts.Groups[s.group.Name]

		switch {
		case t.isForRun(s):
		case IsStopped(existing) && HasSize(&s.group) && !isNeeded[s.group.Name]:
			before, _ := sizeBeforeStop(existing) // without a size, the service starts at its minimum
			wanted := s.group
			wanted.Desired = min(max(before.Desired, wanted.MinSize), wanted.MaxSize)
			t.patch(fsm.KindGroup, s, StopPatch(&wanted))
			t.result.Held = append(t.result.Held, s.group.Name)
		default:
			for _, d := range s.group.StartAfter {
				isNeeded[d.Group] = true
			}
		}
	}
}
