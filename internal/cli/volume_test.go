package cli_test

import (
	"strconv"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/fsmtest"
)

type disksKey struct{}

// volumes STEP ARGS… does what the nodes and the reconciler do to the volumes of group db.
func volumes(ts *testscript.TestScript, _ bool, args []string) {
	const group = "db"
	c, disks := clusterOf(ts), ts.Value(disksKey{}).(*httpapitest.Disks)

	switch args[0] {
	case "join": // NODE
		c.Node(fsm.Node{Name: args[1]})
	case "down": // NODE
		c.Must(fsm.NodeDown{Node: args[1], Incarnation: 1, Term: fsmtest.Term})
	case "run": // ID NODE
		c.RunOnVolumes(group, args[1], args[2])
	case "stop":
		c.StopVolumeUsers(group)
	case "report": // PROBLEM
		c.ReportVolumes(group, args[1])
	case "free": // MIB
		mib, err := strconv.ParseInt(args[1], 10, 64)
		ts.Check(err)
		disks.SetFree(mib << 20)
	case "stray": // GROUP NODE
		disks.Add(client.VolumeDirectory{Group: args[1], Name: "data", ID: "00000000000000aa", Generation: 1, Node: args[2], State: client.DirectoryActive})
	case "will-fail": // REASON
		disks.DuringMove(func() { c.Must(fsm.ThawVolumes{MoveAttempt: c.MoveAttempt(group), Reason: args[1], Fail: true}) })
	case "will-cancel":
		disks.DuringMove(func() { c.Must(fsm.CancelVolumeMove{Group: group}) })
	case "will-finish": // ID NODE
		disks.DuringMove(func() {
			c.FinishMove(group)
			c.RunOnVolumes(group, args[1], args[2])
		})
	default:
		ts.Fatalf("unknown step %q", args[0])
	}
}
