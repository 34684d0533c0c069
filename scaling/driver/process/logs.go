//go:build linux

package process

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/instancelog"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// An instance writes to a FIFO that the node's log writer reads. It appends to a plain
// file by itself if an earlier release started it, if this binary has no log writer, or
// if the file system has no FIFOs.

// openOutput returns the standard output and error of a new instance.
func (d *Driver) openOutput(i *instance) (*os.File, error) {
	out, err := d.createLog(i)
	if err != nil || d.cfg.user().own() {
		return out, err
	}

	// It is opened once more by programs that log to /dev/stdout.
	if err := out.Chown(d.cfg.UID, d.cfg.GID); err != nil {
		return nil, errors.Join(err, out.Close())
	}
	return out, nil
}

func (d *Driver) createLog(i *instance) (*os.File, error) {
	if instancelog.HasWriter() && !d.cfg.plainLogs {
		out, err := d.logs.Create(i.id)
		if err == nil || isNodeFault(err) {
			return out, err
		}
		d.log.Warn("cannot create a FIFO; the instance writes its log directly", "instance", i.id, "error", err)
	}
	// For appending, so that the file can be cut while the instance writes.
	return os.OpenFile(filepath.Join(i.dir, instancelog.TextFile), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
}

// outputPath returns the file that a running instance writes to.
func outputPath(dir string) string {
	pipe := filepath.Join(dir, instancelog.PipeFile)
	if _, err := os.Lstat(pipe); err == nil {
		return pipe
	}
	return filepath.Join(dir, instancelog.TextFile)
}

// rotateLogs looks at the plain logs of running instances from time to time.
func (d *Driver) rotateLogs() {
	tick := time.NewTicker(d.cfg.LogEvery)
	defer tick.Stop()
	for {
		select {
		case <-d.ctx.Done():
			return
		case <-tick.C:
			for _, i := range d.live() {
				if err := d.rotate(i); err != nil {
					d.log.Warn("cannot rotate instance log", "instance", i.id, "error", err)
				}
			}
		}
	}
}

func (d *Driver) rotate(i *instance) error {
	i.logMu.Lock()
	defer i.logMu.Unlock()
	return d.logs.Log(i.id).RotatePlain()
}

// Logs implements [driver.Driver].
func (d *Driver) Logs(_ context.Context, id string, q driver.LogQuery) (driver.LogChunk, error) {
	i, err := d.get(id)
	if err != nil {
		return driver.LogChunk{}, err
	}

	i.logMu.Lock()
	defer i.logMu.Unlock()
	c, err := d.logs.Log(id).Read(q)
	if err != nil {
		return driver.LogChunk{}, fsm.Errorf(fsm.Unavailable, "instance", id, "cannot read its log: %v", err)
	}
	return c, nil
}
