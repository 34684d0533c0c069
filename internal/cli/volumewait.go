package cli

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// errVolumeBlocks is the error for a group that cannot launch its instance until a user acts; nil for other groups.
func errVolumeBlocks(st *client.GroupStatus) error {
	for _, v := range st.Volumes {
		if v.Attached && v.State == client.VolumeMissing {
			detail := fmt.Sprintf("group %s cannot start an instance, because volume %s is missing: %s", st.Group, v.Title(), oneLine(v.Reason))
			return &client.Problem{Title: "Volume", Code: client.CodeTimeout, Detail: detail, Hint: "see where its copies are: paceline volume get " + v.Title()}
		}
		if v.Held != "" {
			detail := fmt.Sprintf("group %s is held: %s", st.Group, oneLine(v.Held))
			return &client.Problem{Title: "Volume", Code: client.CodeTimeout, Detail: detail, Hint: heldHint(st.Group)}
		}
	}
	return nil
}

// volumeGrace is how long a wait for a group tolerates a volume that blocks it. A write to the group makes the
// volume's node look again, so one that was just put back is missing for another moment.
const volumeGrace = 2 * time.Second

// volumeBlock ends the wait for a group whose instance cannot start until a user acts.
type volumeBlock struct {
	// since is zero while nothing blocks the group.
	since time.Time
}

// observe returns an error once the group has been blocked for volumeGrace.
func (b *volumeBlock) observe(st *client.GroupStatus) error {
	err := errVolumeBlocks(st)
	switch {
	case err == nil || st.Converged || st.Desired == 0:
		b.since = time.Time{}
	case b.since.IsZero():
		b.since = time.Now()
	case time.Since(b.since) >= volumeGrace:
		return err
	}
	return nil
}

// volumeWait bounds the following of a rollout that waits for a volume. Such a rollout does not stall, however long it waits.
type volumeWait struct {
	downSince time.Time
	// err says why following should end; nil while it should go on.
	err error
}

// observe says what the rollout waits for, and sets err once waiting is of no use or has lasted for the rollout's deadline.
func (w *volumeWait) observe(n *narrator, st *client.GroupStatus) {
	w.err = errVolumeBlocks(st)
	if w.err != nil {
		return
	}

	for _, v := range st.Volumes {
		if !v.Attached || !v.NodeDown {
			continue
		}
		if w.downSince.IsZero() {
			w.downSince = time.Now()
		}

		why := fmt.Sprintf("volume %s is on node %s, which is down", v.Title(), v.Node)
		n.say("   waiting: %s", why)
		if time.Since(w.downSince) > st.Update.DeadlineOrDefault() {
			w.err = &client.Problem{Title: "Volume", Code: client.CodeTimeout, Detail: "the rollout waits: " + why, Hint: "it continues when that node is back"}
		}
		return
	}
	w.downSince = time.Time{}
}
