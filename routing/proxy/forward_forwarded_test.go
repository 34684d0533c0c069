package proxy_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

// Behind a trusted proxy, Forwarded and X-Forwarded-* describe the same client.
func TestForwardedAgrees(t *testing.T) {
	f := newFleet(t, fsm.Service{}, withTrust(true))
	f.handler("i1", func(w http.ResponseWriter, r *http.Request) {
		var values []string
		for _, name := range []string{"X-Forwarded-For", "X-Forwarded-Proto", "X-Forwarded-Host", "Forwarded"} {
			values = append(values, r.Header[name]...)
		}
		_, _ = io.WriteString(w, strings.Join(values, " | "))
	})

	for fields, want := range map[string]string{
		"X-Forwarded-For: 203.0.113.7\r\nX-Forwarded-Proto: https": `203.0.113.7, 127.0.0.1 | https | a.test | ` +
			`for=203.0.113.7;proto=https, for=127.0.0.1;proto=https`,
		"X-Forwarded-For: [2001:db8::1]:443, 203.0.113.7:1": `[2001:db8::1]:443, 203.0.113.7:1, 127.0.0.1 | http | a.test | ` +
			`for="[2001:db8::1]";proto=http, for=203.0.113.7, for=127.0.0.1;proto=http`,
		"X-Forwarded-For: a;host=evil\r\nX-Forwarded-Proto: b;c\r\nX-Forwarded-Host: \"d": `a;host=evil, 127.0.0.1 | b;c | "d | ` +
			`for=unknown;proto=http, for=127.0.0.1;proto=http`,
		`Forwarded: For="[2001:db8::1]:443";proto=https;host="b.test:8443"`: `2001:db8::1, 127.0.0.1 | https | b.test:8443 | ` +
			`for="[2001:db8::1]";proto=https;host="b.test:8443", for=127.0.0.1;proto=https;host="b.test:8443"`,
		`Forwarded: host=evil;for="x, for=203.0.113.7`: `x, 203.0.113.7, 127.0.0.1 | http | a.test | ` +
			`for=unknown;proto=http, for=203.0.113.7, for=127.0.0.1;proto=http`,
	} {
		f.ask("GET / HTTP/1.1\r\nHost: a.test\r\n"+fields+"\r\n\r\n").want(t, 200, want)
	}
}
