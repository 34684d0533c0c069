package outlet_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/outlet"
)

func TestWhichPagesMayListen(t *testing.T) {
	const refused = "refused"
	for _, c := range []struct {
		fields, listed string
		isSecure       bool
		want           string
	}{
		{},
		{fields: "Origin: http://chat.test"},
		{fields: "Origin: https://CHAT.test", isSecure: true},
		{fields: "Origin: https://chat.test"},
		{fields: "Referer: http://chat.test/rooms/1"},
		{fields: "Origin: https://outer.test|Sec-Fetch-Site: same-origin"},
		{fields: "Sec-Fetch-Site: none"},
		{fields: "Origin: https://app.test|Sec-Fetch-Site: cross-site", listed: "https://app.test", want: "https://app.test"},
		{fields: "Origin: https://app.test", listed: "*", want: "*"},
		{fields: "Origin: http://chat.test", isSecure: true, want: refused},
		{fields: "Origin: http://chat.test:8080", want: refused},
		{fields: "Origin: http://chat.test.evil.test", want: refused},
		{fields: "Origin: http://app.test", listed: "https://app.test", want: refused},
		{fields: "Origin: null", want: refused},
		{fields: "Referer: http://evil.test/chat.test", want: refused},
		{fields: "Sec-Fetch-Site: same-site", want: refused},
		{fields: "Sec-Fetch-Site: cross-site", listed: "https://app.test", want: refused},
	} {
		req := &http1.Request{Host: []byte("chat.test")}
		for field := range strings.SplitSeq(c.fields, "|") {
			name, value, _ := strings.Cut(field, ": ")
			req.Fields = append(req.Fields, http1.Field{Name: []byte(name), Value: []byte(value)})
		}

		got, isAllowed := outlet.CheckOrigin(req, c.isSecure, strings.Fields(c.listed))
		if !isAllowed {
			got = refused
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
