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

func TestRefusalNamesBothOrigins(t *testing.T) {
	const unless, port = ", unless its --origins lists that origin", "; a proxy in front must pass the Host header with its port"
	for _, c := range []struct {
		name, value string
		isSecure    bool
		want        string
	}{
		{"Origin", "http://chat.test:8080", false, "origin http://chat.test:8080 may not listen to this service at http://chat.test" + unless + port},
		{"Origin", "http://chat.test", true, "origin http://chat.test may not listen to this service at https://chat.test" + unless},
		{"Referer", "https://app.test:8080/secret?token=1", false, "origin https://app.test:8080 may not listen to this service at http://chat.test" + unless},
		{"Origin", "null", false, "origin null may not listen to this service at http://chat.test" + unless},
		{"Sec-Fetch-Site", "cross-site", false, "another origin may not listen to this service" + unless},
	} {
		req := &http1.Request{Host: []byte("chat.test"), Fields: []http1.Field{{Name: []byte(c.name), Value: []byte(c.value)}}}
		if got := outlet.OriginRefusal(req, c.isSecure); got != "a page of "+c.want {
			t.Errorf("%s: %s: got %q", c.name, c.value, got)
		}
	}
}
