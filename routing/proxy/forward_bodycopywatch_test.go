package proxy_test

import (
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/pacelinehq/paceline/routing/proxy"
)

// An owner may begin an event stream and stop reading the body. The upload then fails, but its copy still has the client's reader.
func TestAnEventStreamDoesNotReadBesideABodyCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()

		var hasRead atomic.Bool
		endCopy, stop := proxy.WatchAfterFailedUpload(near, func() { hasRead.Store(true) })
		defer stop()
		synctest.Wait()
		if hasRead.Load() {
			t.Error("two goroutines read from the client")
		}

		endCopy()
		synctest.Wait()
		if !hasRead.Load() {
			t.Error("nobody sees that the client has left")
		}
	})
}
