package resp

import (
	"context"
	"time"
)

// deadlineSlack is how much sooner than after timeout a command may be given up.
const deadlineSlack = 20 * time.Millisecond

// deadline bounds the commands of one connection. Those that come within deadlineSlack share a context, because a timer
// for each would cost as much as a GET.
type deadline struct {
	parent context.Context
	ctx    context.Context
	cancel context.CancelFunc
	began  time.Time
}

// next returns the context for the commands that have just arrived, or for the next step of KEYS, FLUSHDB or a large MGET,
// whose time grows with the data. It may cancel the previous context.
func (d *deadline) next() context.Context {
	if d.ctx != nil && time.Since(d.began) < deadlineSlack {
		return d.ctx
	}

	d.stop()
	d.began = time.Now()
	d.ctx, d.cancel = context.WithDeadline(d.parent, d.began.Add(timeout))
	return d.ctx
}

func (d *deadline) stop() {
	if d.cancel != nil {
		d.cancel()
	}
}
