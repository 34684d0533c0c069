package proxy_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestUnusualTargets(t *testing.T) {
	eachProtocol(t, fsm.Service{}, func(t *testing.T, f *fleet, do doFunc, _ roundTripper) {
		f.handler("i1", func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.RequestURI) })
		for _, target := range []string{"/search?q=münchen", "/" + strings.Repeat("a", 60_000)} {
			got := statusAndBody(do("GET", target, nil))
			if got != "200 "+target {
				t.Errorf("%.40q: got %.200q", target, got)
			}
		}

		got := statusAndBody(do("GET", "/?q=\xc0\xae", nil))
		if !strings.HasPrefix(got, "400 ") || !strings.Contains(got, "UTF-8") {
			t.Errorf("an overlong dot: got %q", got)
		}
	})

	f := newFleet(t, fsm.Service{})
	f.ask("GET /"+strings.Repeat("a", 66_000)+" HTTP/1.1\r\nHost: a.test\r\n\r\n").want(t, 414, "*")
}

func TestRequestWithoutHost(t *testing.T) {
	f := newFleet(t, fsm.Service{})
	f.handler("i1", func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.Host) })
	f.ask("GET / HTTP/1.0\r\n\r\n").want(t, 200, f.addr)
}

func TestNonASCIIPathPrefix(t *testing.T) {
	for _, prefix := range []string{"/café", "/caf%C3%A9"} {
		f := newSessionFleet(t, fsm.Service{Stickiness: sticky})
		f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		f.Group("web", &fsm.Service{PathPrefix: prefix, Stickiness: sticky})
		f.script("i1", answers(ok))
		for path, status := range map[string]int{
			"/café": 200, "/caf%C3%A9/menu": 200, "/caf%c3%a9": 200,
			"/cafe": 404, "/cafés": 404, "/caf%C3%A8": 404, "/caf%C3": 404, "/café/../a": 400,
		} {
			r := f.ask("GET " + path + " HTTP/1.1\r\nHost: a.test\r\n\r\n")
			r.want(t, status, "*")
			if status == 200 && r.Cookies()[0].Path != "/caf%C3%A9" {
				t.Errorf("the cookie is %s", r.Header.Get("Set-Cookie"))
			}
		}
	}
}
