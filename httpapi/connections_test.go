package httpapi_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/sys/secureport"
)

// overPipes serves an API behind the listener that a node has, and returns a function that connects to it.
func overPipes(t *testing.T, change func(*httpapi.Config)) (*api, func() *line) {
	a := newAPI(t, change, func(c *httpapi.Config) {
		c.Secure = func(l net.Listener) net.Listener {
			return secureport.Listen(l, secureport.Config{Plain: func(net.Conn) bool { return true }})
		}
	})
	backlog := make(onePipe, 10)
	serveOn(t, a, backlog)

	return a, func() *line {
		ours, theirs := net.Pipe()
		backlog <- theirs
		t.Cleanup(func() { _ = ours.Close() })
		_ = ours.SetDeadline(time.Now().Add(time.Minute)) // less than the server lets a connection idle
		return &line{t, ours, bufio.NewReader(ours)}
	}
}

// status reads a whole response.
func (l *line) status() int {
	l.t.Helper()
	res, err := http.ReadResponse(l.r, nil)
	must(l.t, err)
	_, err = io.Copy(io.Discard, res.Body)
	must(l.t, err)
	return res.StatusCode
}

func TestConnectionsWithoutATokenYield(t *testing.T) {
	for name, request := range map[string][]string{
		"silent":      nil,
		"a probe":     {"/livez"},
		"no token":    {"/v1/groups"},
		"wrong token": {"/v1/groups", "Authorization: Bearer not-a-known-token"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, dial := overPipes(t, func(c *httpapi.Config) { c.Connections, c.TokenFile = 2, tokenFile(t, goodTokens) })
				a.cluster.Must(fsm.CloseCluster{Key: make([]byte, 32)})
				list := func(l *line) {
					l.ask("GET", "/v1/groups", asAdmin)
					l.whole("GET")
				}
				older := dial()
				list(older)

				idle := dial()
				if request != nil {
					idle.ask("GET", request[0], request[1:]...)
					idle.status()
				}

				list(dial())
				list(older)
				if _, err := idle.r.ReadByte(); err != io.EOF {
					t.Errorf("the idle connection got %v", err)
				}
				if metrics := a.do("GET", "/metrics", "", asAdmin).Body.String(); !strings.Contains(metrics, "paceline_http_connections_evicted_total 1\n") {
					t.Error("the eviction is not counted")
				}
			})
		})
	}
}

func TestAnOpenAPIEvictsOnlyIdleConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, dial := overPipes(t, func(c *httpapi.Config) { c.Connections = 2 })
		waiting := dial()
		waiting.ask("GET", web(a, "10m"))
		synctest.Wait()

		for range 3 {
			l := dial()
			l.ask("GET", "/v1/groups")
			l.whole("GET")
		}

		a.cluster.Report(httpapitest.InstanceID(1), "", fsm.Unhealthy)
		waiting.whole("GET")
	})
}
