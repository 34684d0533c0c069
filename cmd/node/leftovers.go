package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/docker"
	"github.com/pacelinehq/paceline/scaling/driver/process"
	"github.com/pacelinehq/paceline/scaling/teardown"
)

// The directories of the drivers, in the data directory.
const (
	instancesDir  = "instances"
	containersDir = "containers"
)

// ErrRunning means that a node runs in a data directory.
var ErrRunning = errors.New("a running node uses it")

// StopLeftovers stops the processes and containers that a node of `paceline dev` has left running, by the records in its
// absolute data directory. If that is discarded next, it also removes them. It stops nothing while a node runs there.
func StopLeftovers(ctx context.Context, dataDir string, isDiscarded bool) error {
	dir := filepath.Join(dataDir, instancesDir)
	if !isDirectory(dataDir) || !isDirectory(dir) { // a node makes it before it starts anything
		return nil
	}

	processes, err := adoptProcesses(dir)
	if fsm.KindOf(err) == fsm.Conflict {
		return fmt.Errorf("%s: %w", dataDir, ErrRunning)
	}
	if err != nil {
		return err
	}
	defer processes.Close() //nolint:errcheck // until then, its lock also keeps nodes from the containers

	problem := teardown.StopAdopted(ctx, processes, isDiscarded)
	dir = filepath.Join(dataDir, containersDir)
	if !isDirectory(dir) {
		return problem
	}

	containers, err := docker.New(docker.Config{Socket: docker.DefaultSocket, Dir: dir, Node: filepath.Base(dataDir)})
	if err != nil {
		return errors.Join(problem, err)
	}
	return errors.Join(problem, teardown.StopAdopted(ctx, containers, isDiscarded), containers.Close())
}

// isDirectory reports whether a path is a directory, and no link to one.
func isDirectory(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

func adoptProcesses(dir string) (driver.Driver, error) {
	cfg := process.Config{Dir: dir, Cgroup: "off", Logger: slog.New(slog.DiscardHandler)}
	if runtime.GOOS != "linux" {
		return process.NewPortable(cfg)
	}
	return process.New(cfg)
}
