package cli_test

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/fsm"
)

// loggedIn is a login to a node that counts the requests for its members.
type loggedIn struct {
	t     *testing.T
	file  string
	now   time.Time
	asked atomic.Int32
}

// newLoggedIn returns a fresh login whose file is a symbolic link. The cluster has one node more than the login.
func newLoggedIn(t *testing.T) *loggedIn {
	l := &loggedIn{t: t, file: filepath.Join(t.TempDir(), "login.json"), now: time.Now()}
	other := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(other.Close)

	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/cluster" {
			_, _ = io.WriteString(w, `{"items":[]}`)
			return
		}
		l.asked.Add(1)
		_ = json.NewEncoder(w).Encode(client.ClusterStatus{Leader: "n1", Members: []client.Member{{API: r.Host}, {API: other.Listener.Addr().String()}}})
	}))
	t.Cleanup(node.Close)
	chain := &node.TLS.Certificates[0].Certificate
	*chain = append(*chain, (*chain)[0]) // it is its own CA

	token, _ := fsm.NewTokenText("anna", [32]byte{1}, fsm.MarkOf(node.Certificate().RawSubjectPublicKeyInfo))
	content, err := json.Marshal(client.Credentials{Endpoints: []string{node.URL}, Token: token})
	l.must(err)
	l.must(os.WriteFile(l.file+".target", content, 0o600))
	l.must(os.Symlink(l.file+".target", l.file))
	l.must(os.Chtimes(l.file, l.now, l.now))
	return l
}

func (l *loggedIn) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// run runs a command, and expects it to ask for the members a number of times.
func (l *loggedIn) run(line string, wantAsked int32) {
	l.t.Helper()
	env := map[string]string{"PACELINE_LOGIN_FILE": l.file}
	root := cli.New(cli.Options{
		Out: io.Discard, Err: io.Discard, Env: func(name string) string { return env[name] }, Now: func() time.Time { return l.now },
	})
	root.SetArgs(strings.Fields(line))
	l.must(root.ExecuteContext(l.t.Context()))

	if got := l.asked.Swap(0); got != wantAsked {
		l.t.Errorf("%s asked for the members %d times, want %d", line, got, wantAsked)
	}
}

func TestFewCommandsRefreshTheLogin(t *testing.T) {
	l := newLoggedIn(t)
	l.run("template list", 0)
	l.run("node list", 1)

	in, err := client.ReadCredentials(l.file + ".target")
	if err != nil || len(in.Endpoints) != 2 {
		t.Errorf("the file behind the link has the endpoints %v: %v", in.Endpoints, err)
	}

	for _, step := range []time.Duration{2 * time.Minute, -time.Hour} {
		l.now = l.now.Add(step)
		l.run("template list", 1)
		l.run("template list", 0)
	}
}

func TestLoginOfAnotherUserIsNotRefreshed(t *testing.T) {
	l := newLoggedIn(t)
	err := os.Chown(l.file, os.Geteuid()+1, -1)
	if err != nil {
		t.Skipf("only root can give a file away: %v", err)
	}

	l.run("node list", 0)

	in, err := client.ReadCredentials(l.file)
	if err != nil || len(in.Endpoints) != 1 {
		t.Errorf("the file has the endpoints %v: %v", in.Endpoints, err)
	}
}
