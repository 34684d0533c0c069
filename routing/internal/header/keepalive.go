package header

import (
	"bytes"
	"time"

	"github.com/pacelinehq/paceline/routing/http1"
)

// A server closes a connection that has been idle for some time. A request that is sent just then is
// lost, and the proxy cannot tell whether the server has acted on it. So connections are not used near that time.

const (
	// keepAliveMargin is how long before a server's announced timeout its connection is given up.
	keepAliveMargin = time.Second
	// NoKeepAliveLimit stands for a response that announces no timeout.
	NoKeepAliveLimit time.Duration = -1
)

// KeepAliveLimit returns how long the connection of a response may be idle and still be used, by
// the timeout in its Keep-Alive field.
func KeepAliveLimit(resp *http1.Response) time.Duration {
	for k := range resp.Fields {
		f := &resp.Fields[k]
		if !f.Hop || !http1.EqualName(f.Name, "Keep-Alive") {
			continue
		}
		for parameter := range bytes.SplitSeq(f.Value, []byte(",")) {
			name, value, _ := bytes.Cut(parameter, []byte("="))
			timeout, ok := parseSeconds(bytes.Trim(value, " \t\""))
			if ok && http1.EqualName(bytes.TrimSpace(name), "timeout") {
				return timeout - min(keepAliveMargin, timeout/2)
			}
		}
	}
	return NoKeepAliveLimit
}

// parseSeconds parses a whole number of seconds, and caps it at an hour.
func parseSeconds(digits []byte) (d time.Duration, ok bool) {
	for _, c := range digits {
		if c < '0' || c > '9' {
			return 0, false
		}
		d = min(10*d+time.Duration(c-'0')*time.Second, time.Hour)
	}
	return d, len(digits) > 0
}
