//go:build linux

package e2e_test

import (
	"strings"
	"testing"
)

// TestHTTP2 asks with curl which protocols the TLS ports offer. The port for Redis must not offer
// HTTP/2, with which a web page could get past its check for HTTP requests.
func TestHTTP2(t *testing.T) {
	t.Parallel()
	out := alone(t, within+`
paceline agent --name n1 --data-dir data --bootstrap-expect 1 --open-api --redis-addr 127.0.0.1:6379 2>log & pid=$!
until_ok paceline health --ready
curl -sk --http2 -m 20 -o /dev/null -w 'api: HTTP/%{http_version} %{http_code}\n' https://127.0.0.1:7700/v1/cluster
curl -skv --http2 -m 20 https://127.0.0.1:6379/ 2>&1 | grep -i 'ALPN.*accepted' | sed 's/^/redis: /'
kill $pid; wait $pid`)

	_, redis, _ := strings.Cut(out, "redis: ")
	if !strings.Contains(out, "api: HTTP/2 200") || !strings.Contains(redis, "http/1.1") {
		t.Errorf("want HTTP/2 at the API only:\n%s", out)
	}
}
