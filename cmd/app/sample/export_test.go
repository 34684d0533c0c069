package sample

import (
	"context"
	"io"
	"net/http"
)

// LocalAddresses is localAddresses.
var LocalAddresses = localAddresses

// RunLoad sends the load through a transport.
func RunLoad(ctx context.Context, transport http.RoundTripper, host string, proxies ...string) int {
	l := &load{host: host, proxies: proxies, transport: transport}
	return l.run(ctx, io.Discard)
}
