package socket

import (
	"net"
	"sync"
	"time"
)

// AckLimit makes a connection fail once its peer has acknowledged no waiting data for a time, which includes a peer that
// keeps its window closed. It also shortens TCP's keep-alive, so it applies only while a stream holds it.
type AckLimit struct {
	mu      sync.Mutex
	holders int
}

// Hold applies the limit until release is called. It does nothing on other systems than Linux, or without TCP.
func (l *AckLimit) Hold(c net.Conn, wait time.Duration) (release func()) {
	tcp, isTCP := TCP(c)
	if !isTCP {
		return func() {}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.holders++
	limitUnacknowledged(tcp, wait)

	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.holders--
		if l.holders == 0 {
			limitUnacknowledged(tcp, 0)
		}
	}
}
