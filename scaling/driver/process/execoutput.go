//go:build unix

package process

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

func execError(ctx context.Context, command string, err error, out *capped) error {
	if ctx.Err() != nil {
		return fsm.Errorf(fsm.Unavailable, "command", command, "timed out")
	}
	if isNodeFault(err) {
		return notChecked(err)
	}
	failure := fsm.Errorf(fsm.Unavailable, "command", command, "failed: %v", err)
	return &driver.OutputError{Err: failure, Output: strings.TrimSpace(out.kept.String())}
}

// notChecked marks an error that has kept a check from starting, if it is the node's fault.
func notChecked(err error) error {
	if !isNodeFault(err) && fsm.KindOf(err) != fsm.Unavailable {
		return err
	}
	return fmt.Errorf("%w: %w", driver.ErrNotChecked, err)
}

// capped keeps the first bytes that are written to it.
type capped struct {
	kept  bytes.Buffer // not embedded: io.Copy would call its ReadFrom, which has no limit
	limit int
}

// Write takes everything and keeps what fits.
func (c *capped) Write(b []byte) (int, error) {
	if room := c.limit - c.kept.Len(); room > 0 {
		_, _ = c.kept.Write(b[:min(room, len(b))])
	}
	return len(b), nil
}
