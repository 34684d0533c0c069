package httpapitest

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// VolumeBytes is the size of every directory that [Disks] reports by itself.
const VolumeBytes = 300 << 20

// Disks is an httpapi.VolumeSource whose nodes have the directories that the state lists. Nodes that are down are silent.
type Disks struct {
	Cluster *Cluster

	mu    sync.Mutex
	extra []client.VolumeDirectory
	free  *int64
	steps []func()
}

// Add gives a node a directory that the state does not list.
func (d *Disks) Add(dir client.VolumeDirectory) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.extra = append(d.extra, dir)
}

// SetFree sets the free space of all nodes, which is unknown at first.
func (d *Disks) SetFree(bytes int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.free = &bytes
}

// DuringMove has one step taken each time that the disks are asked during a move.
func (d *Disks) DuringMove(steps ...func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.steps = steps
}

// Volumes implements httpapi.VolumeSource.
func (d *Disks) Volumes(context.Context) (found []client.NodeVolumes, silent []string) {
	d.mu.Lock()
	defer d.mu.Unlock()

	s := d.Cluster.State()
	isMoving := false
	for name, n := range s.Nodes.All() {
		if n.State == fsm.NodeStateDown {
			silent = append(silent, name)
			continue
		}

		report := reportOf(s, name)
		report.FreeBytes = d.free
		report.Directories = slices.DeleteFunc(slices.Concat(report.Directories, d.extra), func(dir client.VolumeDirectory) bool { return dir.Node != name })
		found = append(found, report)
		isMoving = isMoving || len(report.Progress) > 0
	}

	if isMoving && len(d.steps) > 0 {
		d.steps[0]()
		d.steps = d.steps[1:]
	}
	return found, silent
}

// reportOf lists the directories of all nodes, and the moves to one.
func reportOf(s *fsm.State, node string) client.NodeVolumes {
	report := client.NodeVolumes{Node: node, Progress: map[string]client.VolumeProgress{}}
	for group, vs := range s.VolumeSets.All() {
		add := func(name, id string, generation int64, node, state string) {
			report.Directories = append(report.Directories, client.VolumeDirectory{
				Group: group, Name: name, ID: id, Generation: generation, Node: node, State: state, Path: "/data/" + group + "." + name, Bytes: new(int64(VolumeBytes)),
			})
		}

		for _, v := range vs.Volumes {
			if v.State == fsm.VolumeReady || v.Unconfirmed {
				add(v.Name, v.ID, v.Generation, vs.Node, client.DirectoryActive)
			}
		}
		for _, c := range vs.Copies {
			state := client.DirectoryRetired
			if strings.Contains(c.Reason, "partial copy") { // a node retires only what has been active
				state = client.DirectoryIncoming
			}
			add(c.Name, c.ID, c.Generation, c.Node, state)
		}
		if vs.Move != nil && vs.Move.To == node && vs.Move.Phase != fsm.MoveFailed {
			report.Progress[group] = client.VolumeProgress{Pass: 1, Files: 7, Bytes: VolumeBytes / 2, TotalBytes: VolumeBytes, CopiedBytes: VolumeBytes / 3}
		}
	}
	return report
}
