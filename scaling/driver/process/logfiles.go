//go:build unix

package process

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/instance/instancelog"
)

func (d *registry) logOf(i *instance) instancelog.Log {
	return instancelog.Log{Dir: i.dir, Bytes: d.cfg.LogBytes, Files: d.cfg.LogFiles}
}

// createPlainLog returns a file that the instance writes by itself.
func (i *instance) createPlainLog() (*os.File, error) {
	// For appending, so that the file can be cut while the instance writes.
	return os.OpenFile(filepath.Join(i.dir, instancelog.TextFile), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600) //archtest:ok a log
}

// rotateLogs looks at the plain logs of running instances from time to time.
func (d *registry) rotateLogs() {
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

func (d *registry) rotate(i *instance) error {
	i.logMu.Lock()
	defer i.logMu.Unlock()
	return d.logOf(i).RotatePlain()
}

// Logs implements [driver.Driver].
func (d *registry) Logs(_ context.Context, id string, q driver.LogQuery) (driver.LogChunk, error) {
	i, err := d.get(id)
	if err != nil {
		return driver.LogChunk{}, err
	}

	i.logMu.Lock()
	defer i.logMu.Unlock()
	c, err := d.logOf(i).Read(q)
	if err != nil {
		return driver.LogChunk{}, fsm.Errorf(fsm.Unavailable, "instance", id, "cannot read its log: %v", err)
	}
	return c, nil
}
