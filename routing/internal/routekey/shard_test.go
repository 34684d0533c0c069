package routekey_test

import (
	"testing"

	"github.com/pacelinehq/paceline/routing/http1"
	"github.com/pacelinehq/paceline/routing/internal/routekey"
)

func TestShardKeys(t *testing.T) {
	for _, c := range []struct{ source, target, field, want string }{
		{"path:2", "/rooms/a%20b/x", "A: b", "a b"},
		{"path:2", "/rooms", "A: b", "is missing"},
		{"query:id", "/?id=a+b", "A: b", "a b"},
		{"query:id", "/?id=a&id=b", "A: b", "is given twice, with different values"},
		{"header:X-Id", "/", "X-Id: a\r\nX_Id: b", "is given twice, with different values"},
		{"cookie:id", "/", `Cookie: other=b; id="a"`, "a"},
	} {
		var req http1.Request
		if _, err := http1.ParseRequest([]byte("GET "+c.target+" HTTP/1.1\r\nHost: a.test\r\n"+c.field+"\r\n\r\n"), &req); err != nil {
			t.Fatal(err)
		}

		got, err := routekey.NewShardSource(c.source).Of(&req, 0, false)
		if err != nil {
			got = routekey.DescribeError(err)
		}
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
