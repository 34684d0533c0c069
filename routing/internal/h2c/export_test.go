package h2c

import (
	"net"
	"net/http"
)

// BlamesRequest reports whether a request that could not be written to a connection is itself at fault.
func BlamesRequest(cc *http.ClientConn) bool {
	return unsentFailure(&conn{ClientConn: cc}, net.ErrClosed).Unsendable
}
