package httpapi_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/httpapi/signin"
)

// pipedAnswer blocks a handler until the test reads.
type pipedAnswer struct {
	*httptest.ResponseRecorder
	pipe io.Writer
}

func (p pipedAnswer) Write(b []byte) (int, error) { return p.pipe.Write(b) }

// mirror is a reader of /v1/state.
type mirror struct {
	in   *bufio.Reader
	id   string
	rows map[string]any // by table and key
	text string         // all that was sent
}

func (m *mirror) connect(a *api, headers ...string) {
	synctest.Wait()
	r, w := io.Pipe()
	req := httptest.NewRequestWithContext(a.t.Context(), "GET", "http://n1/v1/state", nil)
	for _, h := range append(headers, "Accept: text/event-stream", "Last-Event-ID: "+m.id) {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
	}
	go func() {
		a.server.ServeHTTP(pipedAnswer{httptest.NewRecorder(), w}, req)
		_ = w.Close()
	}()
	a.t.Cleanup(func() { _ = r.Close() })
	m.in = bufio.NewReader(r)
}

// read takes three updates, and reports whether one was full.
func (m *mirror) read() (full bool, err error) {
	for range 3 * 3 {
		line, err := m.in.ReadString('\n')
		if err != nil {
			return full, err
		}
		m.text += line
		switch field, value, _ := strings.Cut(strings.TrimSpace(line), ": "); field {
		case "id":
			m.id = value
		case "data":
			var u map[string]any
			if err := json.Unmarshal([]byte(value), &u); err != nil {
				return full, err
			}
			full = m.apply(u) || full
		}
	}
	return full, nil
}

func (m *mirror) apply(u map[string]any) (full bool) {
	if full = u["full"] == true; full {
		m.rows = map[string]any{}
	}
	for table, v := range u {
		rows, _ := v.(map[string]any)
		for key, row := range rows {
			m.rows[table+"/"+key] = row
		}
	}
	maps.DeleteFunc(m.rows, func(_ string, row any) bool { return row == nil })
	return full
}

func (m *mirror) catchesUp(a *api, wantFull bool) {
	a.t.Helper()
	full, err := m.read()
	var now mirror
	now.apply(want[map[string]any](a.t, a.do("GET", "/v1/state", ""), 200))
	if err != nil || full != wantFull || !reflect.DeepEqual(m.rows, now.rows) {
		a.t.Fatalf("%v; full: %t, want %t\nrows %v\nwant %v", err, full, wantFull, m.rows, now.rows)
	}
}

// After any change a reader has the cluster's rows, whether it stays or resumes at another node.
func TestStateStream(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*api)
		full   bool
	}{
		"nothing": {func(*api) {}, false},
		"every table": {func(a *api) {
			httpapitest.Orders(a.cluster)
			a.cluster.BeginRollout("web")
			a.cluster.Report(httpapitest.InstanceID(1), "", fsm.Unhealthy)
			a.cluster.Must(fsm.DrainNode{Node: "n1", Drain: true})
		}, false},
		"a removed row": {func(a *api) { a.cluster.Must(fsm.DeleteGroup{Group: "spare"}) }, false},
		"a restore": {func(a *api) {
			var saved bytes.Buffer
			_ = newAPI(a.t).cluster.SaveSnapshot(a.t.Context(), &saved)
			_ = a.cluster.RestoreSnapshot(a.t.Context(), &saved, "")
		}, true},
		"more than the hub keeps": {func(a *api) {
			a.cluster.Group("early", nil)
			for i := range 2400 {
				a.cluster.Must(fsm.DrainNode{Node: "n1", Drain: i%2 == 0})
			}
			synctest.Wait()
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newAPI(t)
				a.cluster.Group("spare", nil)
				var stays mirror
				stays.connect(a)
				stays.catchesUp(a, true)
				moves := mirror{id: stays.id, rows: maps.Clone(stays.rows)}
				c.change(a)
				stays.catchesUp(a, c.full)
				moves.connect(newServerOn(t, a.cluster))
				moves.catchesUp(a, c.full)
			})
		})
	}
}

// catchingUp is a node that has an old state until it reaches a leader.
type catchingUp struct {
	httpapi.Cluster
	old atomic.Pointer[fsm.State]
}

func (c *catchingUp) State() *fsm.State {
	if s := c.old.Load(); s != nil {
		return s
	}
	return c.Cluster.State()
}

func (c *catchingUp) StrongState(ctx context.Context) (*fsm.State, error) {
	s, err := c.Cluster.StrongState(ctx)
	if err == nil {
		c.old.Store(nil)
	}
	return s, err
}

func TestStateResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &catchingUp{}
		a := newAPI(t, func(c *httpapi.Config) { node.Cluster, c.Cluster = c.Cluster, node })
		old := a.cluster.State()
		a.cluster.Group("new", nil)
		var m mirror
		m.connect(a)
		m.catchesUp(a, true)

		node.old.Store(old)
		a.cluster.ReadError = fsm.Errorf(fsm.NoLeader, "", "", "no leader")
		problem(t, a.do("GET", "/v1/state", "", "Accept: text/event-stream", "Last-Event-ID: "+m.id), 503, fsm.Unavailable)
		a.cluster.ReadError = nil
		m.connect(a)
		m.catchesUp(a, false)

		for _, ofAnotherHistory := range []string{"99999@9999999999999", fmt.Sprint(old.Index(), "@1")} {
			m.id = ofAnotherHistory
			m.connect(a)
			m.catchesUp(a, true)
		}
		problem(t, a.do("GET", "/v1/state", "", "Accept: text/event-stream", "Last-Event-ID: 4.1"), 422, fsm.Invalid)
	})
}

// The stream tells a token no more than the listings do, and ends with the token.
func TestStateKeepsSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newClosed(t)
		token := a.makeToken(`{"name":"anna","role":"operator","groups":["shop-*"]}`)
		var m mirror
		m.connect(a, token)
		_, _ = m.read()
		a.makeToken(`{"name":"ben","role":"admin"}`)
		a.cluster.Must(fsm.PutTemplate{Template: fsm.Template{Name: "web", Driver: "process", Command: "@sample", Environment: map[string]string{"DB": password}}})
		if _, err := m.read(); err != nil || strings.Contains(m.text, password) || strings.Contains(m.text, `"hash"`) || !strings.Contains(m.text, `"type":"template.`) {
			t.Errorf("%v: %s", err, m.text)
		}
		for key, row := range m.rows {
			table, _, _ := strings.Cut(key, "/")
			listed := want[client.List[map[string]any]](t, a.do("GET", "/v1/"+strings.Replace(table, "rollouts", "groups/web/rollouts", 1), "", token), 200)
			if !slices.ContainsFunc(listed.Items, func(item map[string]any) bool { delete(item, "status"); return reflect.DeepEqual(any(item), row) }) {
				t.Errorf("%s is not listed like this: %v", key, row)
			}
		}
		a.do("DELETE", "/v1/tokens/anna", "", "Authorization: Bearer "+adminToken)
		if _, err := m.read(); err == nil {
			t.Error("the stream outlives its token")
		}
	})
}

func TestStateHasOnlyEventsThatTheRoleMayRead(t *testing.T) {
	for token, mayRead := range map[string]bool{viewerToken: false, deployerToken: false, adminToken: true} {
		synctest.Test(t, func(t *testing.T) {
			a := newClosed(t)
			var m mirror
			m.connect(a, "Authorization: Bearer "+token)
			_, err := m.read()
			must(t, err)

			a.cluster.Must(fsm.PutBackupSchedule{Schedule: fsm.BackupSchedule{Name: "offsite", At: "0 3 * * *", Dir: "x", Paused: true}})
			a.cluster.Group("later", nil)
			_, err = m.read()
			must(t, err)

			if strings.Contains(m.text, "offsite") != mayRead || !strings.Contains(m.text, `"type":"group.created"`) {
				t.Errorf("%s gets: %s", token, m.text)
			}
		})
	}
}

// A stream that a browser's session has begun ends with the session, although the token is still good.
func TestStateEndsWithItsSession(t *testing.T) {
	for _, end := range []string{"signed out", "expired"} {
		t.Run(end, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newClosed(t)
				w := a.do("POST", "/v1/session", "", a.makeToken(`{"name":"anna","role":"viewer"}`))
				cookie := w.Result().Cookies()[0]
				session := []string{"Cookie: " + cookie.Name + "=" + cookie.Value, signin.Header + ": " + want[client.SignedIn](t, w, 200).Session}
				var m mirror
				m.connect(a, session...)
				if _, err := m.read(); err != nil {
					t.Fatal(err)
				}
				if end == "expired" {
					<-time.After(signin.TTL) // of the bubble
				} else {
					a.do("DELETE", "/v1/session", "", session...)
				}
				if _, err := m.read(); err == nil {
					t.Error("the stream outlives its session")
				}
			})
		})
	}
}

// Whoami lists a route for a name exactly if the request is not forbidden.
func TestWhoami(t *testing.T) {
	for _, rights := range []string{
		`"role":"viewer"`, `"role":"viewer","data":["w*:r"]`, `"role":"operator"`, `"role":"operator","groups":["shop"]`,
		`"role":"deployer","groups":["we*"],"data":["shop:rw"]`, `"role":"deployer","groups":["shop"],"data":["web:rw"]`,
	} {
		a := newClosed(t)
		token := a.makeToken(`{"name":"anna",` + rights + `}`)
		who := want[client.Caller](t, a.do("GET", "/v1/whoami", "", token), 200)
		web := strings.NewReplacer("{group}", "web", "{template}", "web", "{service}", "web", "{keyspace}", "web", "{instance}", httpapitest.InstanceID(1))
		covers := func(patterns []string) bool {
			return patterns == nil || slices.ContainsFunc(patterns, func(p string) bool { ok, _ := path.Match(p, "web"); return ok })
		}
		for _, r := range httpapi.Routes() {
			scope, listed := who.Routes[r.ID]
			if listed == (who.Denied[r.ID] != "") {
				t.Errorf("%s, %s: listed is %t, and the reason against it %q", rights, r.ID, listed, who.Denied[r.ID])
			}
			w := a.do(r.Method, none.Replace(web.Replace(r.Path))+"?refused=after-admission", "", token)
			if may := listed && covers(scope.Names) && covers(scope.Data); may == (w.Code == http.StatusForbidden) {
				t.Errorf("%s, %s: whoami says %t, the route %d", rights, r.ID, may, w.Code)
			}
		}
	}
}
