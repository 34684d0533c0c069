//go:build linux

package process

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/pacelinehq/paceline/scaling/instance/instancelog"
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
	return i.createPlainLog()
}

// outputPath returns the file that a running instance writes to.
func outputPath(dir string) string {
	pipe := filepath.Join(dir, instancelog.PipeFile)
	if _, err := os.Lstat(pipe); err == nil {
		return pipe
	}
	return filepath.Join(dir, instancelog.TextFile)
}
