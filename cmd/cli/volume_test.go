package cli_test

import (
	"context"
	"strconv"
	"strings"
	"sync"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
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
	case "remove": // NODE
		c.Must(fsm.RemoveNode{Node: args[1]})
	case "run": // ID NODE
		c.RunOnVolumes(group, args[1], args[2])
	case "run-member": // GROUP NODE
		c.RunOnVolumes(args[1], args[1]+"-1", args[2])
	case "stop":
		c.StopVolumeUsers(group)
	case "stop-member": // GROUP
		c.StopVolumeUsers(args[1])
	case "restore": // ID NODE
		c.Must(fsm.CommitBackup{Backup: "b", Loads: []fsm.PlannedLoad{{Group: group, Replaces: c.State().AttachedVolumes(group).DataID()}}})
		c.RunOnVolumes(group, args[1], args[2])
		c.Must(fsm.FinishLoad{Group: group})
	case "report": // PROBLEM
		c.ReportVolumes(group, args[1])
	case "free": // MIB
		mib, err := strconv.ParseInt(args[1], 10, 64)
		ts.Check(err)
		disks.SetFree(mib << 20)
	case "stray": // GROUP NODE
		disks.Add(client.VolumeDirectory{
			Group: args[1], Name: "data", ID: "00000000000000aa", Generation: 1, Node: args[2], Path: "/data/stray", State: client.DirectoryActive,
		})
	case "will-fail": // REASON
		disks.DuringMove(func() { c.Must(fsm.ThawVolumes{MoveAttempt: c.MoveAttempt(group), Reason: args[1], Fail: true}) })
	case "will-cancel":
		disks.DuringMove(func() { c.Must(fsm.CancelVolumeMove{Group: group}) })
	case "will-finish": // ID NODE
		disks.DuringMove(func() {
			c.FinishMove(group)
			c.RunOnVolumes(group, args[1], args[2])
		})
	case "will-abandon": // ID NODE
		disks.DuringMove(func() {
			failVolumeNode(c, group)
			c.Must(fsm.AbandonVolume{Group: group, Volume: "data"})
			c.RunOnVolumes(group, args[1], args[2])
		})
	case "will-adopt": // ID NODE
		disks.DuringMove(func() {
			vs := failVolumeNode(c, group)
			c.Must(fsm.AdoptVolume{Group: group, Volume: "data", Node: args[2], ID: vs.Volumes[0].ID, Generation: vs.Move.Generation})
			c.RunOnVolumes(group, args[1], args[2])
		})
	case "will-finish-empty": // ID NODE
		disks.DuringMove(func() {
			c.FinishMove(group)
			c.ReportVolumes(group, "its directory is gone")
			c.Must(fsm.AbandonVolume{Group: group, Volume: "data"})
			c.RunOnVolumes(group, args[1], args[2])
		})
	default:
		ts.Fatalf("unknown step %q", args[0])
	}
}

// failVolumeNode marks the node of a group's volumes as down, and returns the volumes.
func failVolumeNode(c *httpapitest.Cluster, group string) *fsm.VolumeSet {
	vs := c.State().AttachedVolumes(group)
	c.Must(fsm.NodeDown{Node: vs.Node, Incarnation: 1, Term: fsmtest.Term})
	return vs
}

// registry has the VOLUME paths of images. The nodes know those of an image that they have pulled, or that a group runs.
type registry struct {
	cluster         *httpapitest.Cluster
	volumes, pulled sync.Map // by image
	digests         sync.Map // by tag
}

type registryKey struct{}

func (r *registry) ResolveImage(_ context.Context, image string) (string, error) {
	if digest, isTagged := r.digests.Load(image); isTagged {
		return image + "@" + digest.(string), nil
	}
	return image, nil
}

func (*registry) ResolvePrivateImage(_ context.Context, image string, _ *fsm.Secret) (string, error) {
	return image, nil
}

func (r *registry) ImageVolumes(_ context.Context, group string, t *fsm.Template) ([]string, bool) {
	declared, exists := r.volumes.Load(t.Image)
	_, isPulled := r.pulled.Load(t.Image)
	if !exists || (!isPulled && !r.cluster.State().Groups.Has(group)) {
		return nil, false
	}
	return declared.([]string), true
}

func (*registry) ImageHasHealthCheck(context.Context, string, *fsm.Template) bool { return false }

// image push IMAGE PATH… adds an image that declares each path as a VOLUME; image pull IMAGE brings it to the nodes;
// image tag IMAGE DIGIT points its tag at the digest that repeats the digit.
func image(ts *testscript.TestScript, _ bool, args []string) {
	r := ts.Value(registryKey{}).(*registry)
	switch args[0] {
	case "pull":
		r.pulled.Store(args[1], true)
	case "tag":
		r.digests.Store(args[1], fsm.DigestPrefix+strings.Repeat(args[2], 64))
	default:
		r.volumes.Store(args[1], args[2:])
	}
}
