package proxy_test

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/routing/proxy"
)

const (
	browserAccept = "text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,image/webp,*/*;q=0.8"
	browserGet    = "GET / HTTP/1.1\r\nHost: a.test\r\nAccept: " + browserAccept + "\r\n\r\n"
	typeHTML      = "text/html; charset=utf-8"
	typeProblem   = "application/problem+json"
)

func TestOnlyBrowsersGetAPage(t *testing.T) {
	f := newFleet(t, fsm.Service{Hosts: []string{"other.test"}})
	c := dial(t, f.addr)
	defer c.Close()

	for fields, want := range map[string]string{
		"Accept: " + browserAccept:                            typeHTML,
		"accept: TEXT/HTML ; Q=0.5":                           typeHTML,
		"Accept: text/html, */*":                              typeHTML,
		"Accept: text/*":                                      typeHTML,
		"Accept: application/json;q=0.5, text/html;q=0.6":     typeHTML,
		"Accept: image/png\r\nAccept: text/html":              typeHTML,
		"User-Agent: none":                                    typeProblem,
		"Accept: */*":                                         typeProblem,
		"Accept: ,;=,":                                        typeProblem,
		"Accept: text/html;q=0":                               typeProblem,
		"Accept: text/html;q=0, text/*":                       typeProblem,
		"Accept: text/html;q=NaN":                             typeProblem,
		"Accept: text/html;q=0.5, */*":                        typeProblem,
		"Accept: text/html, application/json":                 typeProblem,
		"Accept: text/html;q=0.9, application/problem+json":   typeProblem,
		`Accept: image/png;note="a\",text/html,b"`:            typeProblem,
		"Accept: text/html\r\nContent-Type: application/grpc": typeProblem,
	} {
		r := c.ask("GET / HTTP/1.1\r\nHost: a.test\r\n" + fields + "\r\n\r\n")
		if got := r.Header.Get("Content-Type"); r.StatusCode != http.StatusNotFound || got != want || r.Header.Get("Vary") != "Accept" {
			t.Errorf("%q: got %d %v, want %s", fields, r.StatusCode, r.Header, want)
		}
	}
}

func TestPageEchoesNoMarkup(t *testing.T) {
	f := newFleet(t, fsm.Service{Hosts: []string{"other.test"}})
	if r := f.ask("GET /<b>?<b> HTTP/1.1\r\nHost: a.test\r\nAccept: text/html\r\n\r\n"); strings.Contains(r.body, "<b>") {
		t.Errorf("the page has the request's path: %s", r.body)
	}
}

func TestErrorPageOfAService(t *testing.T) {
	f := newFleet(t, fsm.Service{ErrorPage: "<p>{{status}} {{title}} 100%", Limits: fsm.ServiceLimits{MaxBodyMiB: 1}})
	f.script("a", answers("not HTTP\r\n\r\n"))

	f.ask(browserGet).want(t, http.StatusBadGateway, "<p>502 Temporarily unavailable 100%")
	f.ask("POST / HTTP/1.1\r\nHost: a.test\r\nAccept: text/html\r\nContent-Length: 9999999\r\n\r\n").
		want(t, http.StatusRequestEntityTooLarge, "<p>413 Upload too large 100%")
}

func TestMaintenanceOverEveryProtocol(t *testing.T) {
	const page = "<p>Zurück um 9"

	eachProtocol(t, fsm.Service{}, func(t *testing.T, f *fleet, _ func(string, string, io.Reader) (*http.Response, error), rt roundTripper) {
		f.Must(fsm.StartMaintenance{Group: "web", Page: page, RetryAfter: fsm.Duration(90 * time.Second)})
		f.sync()

		tr := rt.transport()
		defer tr.CloseIdleConnections()
		ask := func(method, accept, contentType string) reply {
			req, err := http.NewRequestWithContext(t.Context(), method, rt.scheme+"://"+f.addr, nil)
			must(t, err)
			req.Header = http.Header{"Accept": {accept}, "Content-Type": {contentType}}

			resp, err := tr.RoundTrip(req)
			must(t, err)
			defer resp.Body.Close()
			if h := resp.Header; h.Get("Retry-After") != "90" || h.Get("Cache-Control") != "no-store" || h.Get("Vary") != "Accept" {
				t.Errorf("%s: %v", method, h)
			}

			body, err := io.ReadAll(resp.Body)
			return reply{resp, string(body), err}
		}

		head := ask("HEAD", browserAccept, "")
		head.want(t, http.StatusServiceUnavailable, "")
		if head.Header.Get("Content-Length") != strconv.Itoa(len(page)) || head.Header.Get("Content-Type") != typeHTML {
			t.Errorf("HEAD: %v", head.Header)
		}

		const document = `{"title":"Service Unavailable","status":503,"detail":"the service is down for maintenance","code":"maintenance"}` + "\n"
		ask("GET", browserAccept, "").want(t, http.StatusServiceUnavailable, page)
		ask("GET", "*/*", "").want(t, http.StatusServiceUnavailable, document)
		ask("POST", "text/html", "application/grpc+proto").want(t, http.StatusServiceUnavailable, document)
	})
}

func TestMaintenanceIsNoFailure(t *testing.T) {
	f := newFleet(t, fsm.Service{ErrorPage: "<p>{{title}}"}, withoutProbes())
	f.script("a", answers(ok))

	f.Must(fsm.StartMaintenance{Group: "web"})
	f.sync()
	f.ask(browserGet).want(t, http.StatusServiceUnavailable, "<p>Down for maintenance")
	f.ask("GET "+proxy.ReadyPath+" HTTP/1.1\r\nHost: a.test\r\nAccept: text/html\r\n\r\n").want(t, http.StatusOK, "ok\n")

	f.Must(fsm.StartMaintenance{Group: "web", Page: "<p>soon"})
	f.sync()
	f.ask(browserGet).want(t, http.StatusServiceUnavailable, "<p>soon")

	f.wantEvents("maintenance", 2)
	f.p.Counts(func(_, instance string, c proxy.Count) {
		if c != (proxy.Count{}) {
			t.Errorf("instance %q has counted %+v", instance, c)
		}
	})

	f.Must(fsm.EndMaintenance{Group: "web"})
	f.sync()
	f.ask(browserGet).want(t, http.StatusOK, "ok")
}
