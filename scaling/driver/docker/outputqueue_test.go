package docker_test

import (
	"bytes"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/scaling/driver/docker"
)

// engineOutput is the output of a command that writes until nothing is read for a minute, and then ends.
// Two seconds later the engine discards what it still holds.
type engineOutput struct {
	to      *io.PipeWriter
	written atomic.Int64
	ended   atomic.Bool
}

func (e *engineOutput) write(piece, held int) {
	end := time.AfterFunc(time.Minute, func() {
		e.ended.Store(true)
		time.AfterFunc(2*time.Second, func() { _ = e.to.Close() })
	})

	for !e.ended.Load() && e.written.Load() < 32<<20 {
		end.Reset(time.Minute)
		e.written.Add(int64(piece))
		_, _ = e.to.Write(make([]byte, piece))
	}

	e.written.Add(int64(held))
	_, _ = e.to.Write(make([]byte, held))
	_ = e.to.Close()
}

func TestOutputIsReadAheadOnlyOnceItsCommandHasEnded(t *testing.T) {
	for name, piece := range map[string]int{"blocks": 32 << 10, "lines": 20} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				from, to := io.Pipe()
				engine := &engineOutput{to: to}
				go engine.write(piece, 2<<20)
				copyTo := docker.QueueOutput(t.Context(), from, func() bool { return !engine.ended.Load() })

				<-time.After(30 * time.Second)
				if n := engine.written.Load(); n > 1<<20 {
					t.Errorf("%d bytes of a running command wait for the client", n)
				}

				<-time.After(5 * time.Minute)
				var out bytes.Buffer
				if err := copyTo(&out, io.Discard); err != nil || int64(out.Len()) != engine.written.Load() {
					t.Errorf("%d of %d bytes, %v", out.Len(), engine.written.Load(), err)
				}
			})
		})
	}
}
