package tcpend_test

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/internal/sys/tcpend"
)

// blockedSocket holds each write until it gets its outcome.
type blockedSocket chan error

func (s blockedSocket) Write(data []byte) (int, error) { return len(data), <-s }

func TestAnEndWaitsForTheWriteThatMayHaveTakenAReset(t *testing.T) {
	for _, outcome := range []error{nil, io.ErrClosedPipe} {
		synctest.Test(t, func(t *testing.T) {
			socket := make(blockedSocket)
			w := tcpend.NewWriter(socket)
			go func() { _, _ = w.Write([]byte("?")) }()
			synctest.Wait()

			if w.HasFailed() {
				t.Error("a write that stays blocked counts as failed")
			}

			verdict := make(chan bool)
			go func() { verdict <- w.HasFailed() }()
			synctest.Wait()

			socket <- outcome
			if got := <-verdict; got != (outcome != nil) {
				t.Errorf("HasFailed is %t after a write that returns %v", got, outcome)
			}
		})
	}
}
