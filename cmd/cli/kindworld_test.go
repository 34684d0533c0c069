package cli_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/kindtest"
	"github.com/pacelinehq/paceline/monitoring/notify"
)

// kindWorld is a secured cluster with its API. Its methods panic with a mismatch, which [conforms] returns.
type kindWorld struct {
	*httpapitest.Cluster
	t      *testing.T
	server *httpapi.Server
	url    string
	dir    string
}

// mismatch is how a kind differs from what a column expects.
type mismatch string

func expect(holds bool, format string, args ...any) {
	if !holds {
		panic(mismatch(fmt.Sprintf(format, args...)))
	}
}

// conforms runs a check, and returns its mismatch; "" for none.
func conforms(check func()) (found mismatch) {
	defer func() {
		p := recover()
		m, isMismatch := p.(mismatch)
		if p != nil && !isMismatch {
			panic(p)
		}
		found = m
	}()
	check()
	return ""
}

// newKindWorld returns a cluster that has only its keys and the secrets of the samples.
func newKindWorld(t *testing.T, id string, level int) *kindWorld {
	w := &kindWorld{Cluster: &httpapitest.Cluster{Cluster: fsmtest.New(), Name: "n1"}, t: t, dir: t.TempDir()}
	w.Must(fsm.InitCluster{ID: id}, fsm.RaiseLevel{To: level}, fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	w.Node(fsm.Node{Name: "n1", Resources: fsm.Resources{CPU: 4, MemoryMiB: 8192}})
	w.Secure()
	key, _ := w.State().NewestKey()
	w.Must(fsm.UpdateKeyChain{Replaces: key.Revision, Recovery: []byte{1}})
	for _, name := range []string{"hook", "beat", "bucket"} {
		w.Must(fsm.PutSecret{Secret: name, Sealed: []byte("http://127.0.0.1:1/never-exported")})
	}

	status := func() client.ClusterStatus { return client.ClusterStatus{Leader: "n1", FeatureLevel: level} }
	server, err := httpapi.New(httpapi.Config{
		Node: "n1", Cluster: w.Cluster, Status: status, TokenFile: w.file("tokens", tokens), Secrets: unsealed{},
		Notifiers: notify.NewSender("n1", plainSecrets{}, nil), Keys: httpapitest.Keys{}, Volumes: &httpapitest.Disks{Cluster: w.Cluster},
	})
	if err != nil {
		t.Fatal(err)
	}
	server.Start()
	listener := httptest.NewServer(server)
	t.Cleanup(func() {
		_ = server.Shutdown(context.Background())
		listener.Close()
	})

	w.server, w.url = server, listener.URL
	return w
}

// withBasics adds the templates and the group that samples may use.
func (w *kindWorld) withBasics() *kindWorld {
	w.Template()
	w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "machine", Driver: fsm.DriverWebhook, InstanceType: "small"}})
	w.Must(fsm.PutGroup{Group: fsm.Group{Name: "web", Template: "web", MaxSize: 5}})
	return w
}

func (w *kindWorld) file(name, text string) string {
	path := filepath.Join(w.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		w.t.Fatal(err)
	}
	return path
}

func tokenOf(role string) string {
	_, rest, _ := strings.Cut(tokens, role+":")
	token, _, _ := strings.Cut(rest, "\n")
	return token
}

// send makes a request with the token of a role. Headers are as in "If-Match: 3".
func (w *kindWorld) send(role string, r kindtest.Request, headers ...string) *httptest.ResponseRecorder {
	body, media := string(r.Body), "application/json"
	if json.Unmarshal(r.Body, &body) == nil {
		media = "application/octet-stream"
	}

	req := httptest.NewRequestWithContext(w.t.Context(), r.Method, w.url+r.Path, strings.NewReader(body))
	req.Header.Set("Content-Type", media)
	req.Header.Set("Authorization", "Bearer "+tokenOf(role))
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
	}

	res := httptest.NewRecorder()
	w.server.ServeHTTP(res, req)
	return res
}

// succeeds stands for any status of success.
const succeeds = 0

func (w *kindWorld) want(status int, role string, r kindtest.Request, headers ...string) *httptest.ResponseRecorder {
	res := w.send(role, r, headers...)
	isRight := res.Code == status || (status == succeeds && res.Code < http.StatusMultipleChoices)
	expect(isRight, "%s %s as %s %q: status %d: %s", r.Method, r.Path, role, headers, res.Code, res.Body)
	return res
}

func (w *kindWorld) do(list ...kindtest.Request) {
	for _, r := range list {
		w.want(succeeds, fsm.RoleAdmin, r)
	}
}

func (w *kindWorld) get(path string) (fields map[string]any) {
	res := w.want(http.StatusOK, fsm.RoleAdmin, kindtest.Request{Method: http.MethodGet, Path: path})
	expect(json.Unmarshal(res.Body.Bytes(), &fields) == nil, "%s is no object: %s", path, res.Body)
	return fields
}

// ifMatch returns the header for a write on the resource as it is.
func (w *kindWorld) ifMatch(s kindtest.Sample) string {
	return "If-Match: " + w.want(http.StatusOK, fsm.RoleAdmin, s.Read).Header().Get("ETag")
}

// paceline runs a command as an admin, expects an exit code, and returns all that it has printed.
func (w *kindWorld) paceline(code int, args ...string) string {
	env := map[string]string{"PACELINE_ENDPOINTS": w.url, "PACELINE_TOKEN": tokenOf(fsm.RoleAdmin), "PACELINE_LOGIN_FILE": filepath.Join(w.dir, "login.json")}
	var out bytes.Buffer
	root := cli.New(cli.Options{In: strings.NewReader(""), Out: &out, Err: &out, Env: func(name string) string { return env[name] }, Version: "test", Args: args})

	got := cli.Run(w.t.Context(), root, args)
	expect(got == code, "paceline %q: exit code %d, want %d:\n%s", args, got, code, &out)
	return out.String()
}

// restore replaces the state by another one, as a snapshot or as a backup.
func (w *kindWorld) restore(saved *fsm.State, isBackup bool) {
	for cmd := range saved.RestoreCommands() {
		if last, isLast := cmd.(fsm.CommitRestore); isLast && isBackup {
			cmd = fsm.CommitBackup{Backup: "b1", ClusterID: saved.ClusterID(), State: &last, ReplacesState: true}
		}
		w.Must(cmd)
	}
}
