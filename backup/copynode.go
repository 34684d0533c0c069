package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const (
	// copyReserve is the disk space that a copy leaves to the live volumes of its node.
	copyReserve = 2 * diskReserve
	// dumpGrowth is how many times its size a dump is expected to take once loaded, with indexes and logs.
	dumpGrowth = 3
	// watchNodeEvery is the time between two looks at the free space during a load.
	watchNodeEvery = 2 * time.Second
)

// neededSpace returns the free disk space that a node must have for the copy.
func (c *copier) neededSpace() int64 {
	part, _ := c.backup.Part(c.partOf(c.name))
	if files, has := c.backup.Files[part.Name]; has {
		return files.Disk.Bytes + copyReserve
	}
	return dumpGrowth*part.Bytes + copyReserve
}

// chooseNode returns a node that can take the copy: another than that of the live volumes if there is one, and else
// the one with the most free space.
func (c *copier) chooseNode(ctx context.Context, cmd fsm.CreateCopy) (string, error) {
	nodes, _ := c.cfg.Volumes.Volumes(ctx)
	st := c.cfg.Cluster.State()

	rank := func(n client.NodeVolumes) int64 {
		if n.FreeBytes == nil || n.Node == st.VolumeNode(c.source) {
			return 0
		}
		return *n.FreeBytes
	}
	slices.SortStableFunc(nodes, func(a, b client.NodeVolumes) int { return cmp.Compare(rank(b), rank(a)) })

	var obstacles []string
	for _, n := range nodes {
		cmd.Node = n.Node
		_, err := st.Suppose(c.cfg.Cluster.Now(), cmd)
		if refusal, is := errors.AsType[*fsm.Error](err); err != nil && (!is || refusal.Noun != "node") {
			return "", err
		}

		err = cmp.Or(err, c.checkSpace(n), c.checkFixedPort(st, n.Node, cmd.Load.Files))
		if err == nil {
			return n.Node, nil
		}
		obstacles = append(obstacles, err.Error())
	}

	const shown = 3
	return "", fsm.Errorf(fsm.Exhausted, "group", c.source, "has no node for its copy: %s", cmp.Or(strings.Join(obstacles[:min(shown, len(obstacles))], "; "), "none responds")).
		WithHint("free up or add a node, or get the data without one: paceline backup extract FILE %s --to PATH", c.partOf(c.name))
}

// checkSpace does not refuse a node that cannot tell its free space.
func (c *copier) checkSpace(n client.NodeVolumes) error {
	if n.FreeBytes == nil || *n.FreeBytes >= c.neededSpace() {
		return nil
	}
	return fmt.Errorf("node %s has %s of disk space free, and needs %s", n.Node, format.Bytes(*n.FreeBytes), format.Bytes(c.neededSpace()))
}

// checkFixedPort keeps the commands of a process away from the live program. They may connect to its usual port
// without naming it, as redis-cli does, and would load the dump into the live data.
func (c *copier) checkFixedPort(st *fsm.State, node string, isFiles bool) error {
	if c.template.Driver == fsm.DriverDocker || isFiles {
		return nil
	}

	saved := c.backup.State.FixedPorts(c.group)
	for name, g := range st.Groups.All() {
		mayRunThere := cmp.Or(st.VolumeNode(name), node) == node
		for _, port := range st.FixedPorts(g) {
			if mayRunThere && (name == c.source || slices.Contains(saved, port)) {
				return fmt.Errorf("on node %s, its restore command could reach group %s at the fixed port %d", node, name, port)
			}
		}
	}
	return nil
}

// nodeError ends a load for a reason that says nothing about the backup.
type nodeError struct{ error }

// watchNode returns an error when the copy's node is down or its disk is filling up, and nil when ctx ends.
func (c *copier) watchNode(ctx context.Context) error {
	for async.Sleep(ctx, watchNodeEvery) {
		if !isUp(c.cfg.Cluster.State(), c.node) {
			return &nodeError{fmt.Errorf("node %s is down", c.node)}
		}

		nodes, _ := c.cfg.Volumes.Volumes(ctx)
		for _, n := range nodes {
			if n.Node == c.node && n.FreeBytes != nil && *n.FreeBytes < copyReserve {
				return &nodeError{fmt.Errorf("node %s has only %s of disk space left", n.Node, format.Bytes(*n.FreeBytes))}
			}
		}
	}
	return nil
}

func isUp(st *fsm.State, node string) bool {
	n, exists := st.Nodes.Get(node)
	return exists && n.State != fsm.NodeStateDown
}
