package cli_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/logins"
	"github.com/pacelinehq/paceline/cmd/cli/ssh"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/sshtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// namedNode is the only node of a cluster. Its one template has the cluster's name, which shows where a command has gone.
type namedNode struct {
	*httptest.Server
	token string
	// foreignTokens counts the requests with a token other than its own.
	foreignTokens atomic.Int32
}

func newNamedNode(t *testing.T, name, id string) *namedNode {
	n := &namedNode{}
	n.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if sent := r.Header.Get("Authorization"); sent != "" && sent != "Bearer "+n.token {
			n.foreignTokens.Add(1)
		}
		if r.URL.Path == "/v1/cluster" {
			_ = json.NewEncoder(w).Encode(client.ClusterStatus{ID: id, Name: name, Leader: "n1"})
			return
		}
		_, _ = io.WriteString(w, `{"items":[{"name":"of-`+id+`"}]}`)
	}))
	n.Config.ErrorLog = log.New(io.Discard, "", 0)
	n.TLS, n.token = ownCA(t)
	n.StartTLS()
	t.Cleanup(n.Close)
	return n
}

// ownCA returns the TLS of a node that is its own CA, and a token that identifies it.
func ownCA(t *testing.T) (*tls.Config, string) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, public, private)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}

	token, _ := fsm.NewTokenText("anna", [32]byte{1}, fsm.MarkOf(cert.RawSubjectPublicKeyInfo))
	return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der, der}, PrivateKey: private}}}, token
}

// user runs commands with a store of logins of its own.
type user struct {
	t    *testing.T
	file string
}

func newUser(t *testing.T) user { return user{t: t, file: filepath.Join(t.TempDir(), "login.json")} }

// expect runs a command line, which may begin with variables, and checks its exit code and a part of its output.
func (u user) expect(line string, wantCode int, want string) {
	u.t.Helper()
	env, args := map[string]string{"PACELINE_LOGIN_FILE": u.file}, strings.Fields(line)
	for strings.HasPrefix(args[0], "PACELINE_") {
		name, value, _ := strings.Cut(args[0], "=")
		env[name], args = value, args[1:]
	}

	var out strings.Builder
	root := cli.New(cli.Options{In: strings.NewReader(""), Out: &out, Err: &out, Env: func(name string) string { return env[name] }, Args: args})
	if code := cli.Run(u.t.Context(), root, args); code != wantCode || !strings.Contains(out.String(), want) {
		u.t.Errorf("%s: exit code %d, want %d and %q in:\n%s", line, code, wantCode, want, &out)
	}
}

func TestChoiceOfACluster(t *testing.T) {
	production, staging, old := newNamedNode(t, "production", "p"), newNamedNode(t, "staging", "s"), newNamedNode(t, "", "o")
	u := newUser(t)
	const list = " template list -o name "

	u.expect("login --cluster production --token "+staging.token+" "+staging.URL, exit.Usage, "is named staging, not production")
	u.expect("login --cluster production --token "+old.token+" "+old.URL, exit.Usage, "has no name")
	u.expect("login --cluster production --token "+production.token+" "+production.URL, exit.OK, "logged in to cluster production")
	u.expect(list, exit.OK, "of-p")
	u.expect("template delete web", exit.OK, "using cluster production")

	twin := newNamedNode(t, "production", "t")
	u.expect("login --cluster production --token "+twin.token+" "+twin.URL, exit.Usage, "another cluster named production")
	u.expect("login --token "+old.token+" "+old.URL, exit.OK, "several logins")
	u.expect("PACELINE_CLUSTER=staging login --token "+staging.token+" "+staging.URL, exit.OK, "logged in to cluster staging")

	for _, c := range []struct {
		line string
		code int
		want string
	}{
		{list, exit.Usage, "default, production, staging"},
		{"logout", exit.Usage, "several clusters"},
		{list + "--cluster staging", exit.OK, "of-s"},
		{list + "--cluster default", exit.OK, "of-o"},
		{"PACELINE_CLUSTER=staging" + list, exit.OK, "of-s"},
		{"PACELINE_CLUSTER=staging" + list + "--cluster production", exit.OK, "of-p"},
		{"PACELINE_CLUSTER=staging" + list + "-e " + old.URL, exit.OK, "of-o"},
		{"PACELINE_ENDPOINTS=" + old.URL + list + "--cluster staging", exit.OK, "of-s"},
		{"PACELINE_ENDPOINTS=" + old.URL + " PACELINE_CLUSTER=01ARZ3NDEKTSV4RRFFQ69G5FAV" + list, exit.OK, "of-o"},
		{"PACELINE_ENDPOINTS=" + old.URL + " PACELINE_CLUSTER=staging" + list, exit.Usage, "both choose a cluster"},
		{list + "--cluster staging -e " + old.URL, exit.Usage, "both choose a cluster"},
		{"PACELINE_CLUSTER=production" + list + "--cluster=", exit.Usage, "the name is empty"},
		{list + "--cluster staging --cluster production", exit.Usage, "only one cluster"},
		{"PACELINE_API_ADDR=" + old.Listener.Addr().String() + " health --cluster staging", exit.OK, "ok"},
		{list + "--cluster stagign", exit.Usage, "not logged in to a cluster named stagign"},
		{list + "--cluster ../login", exit.Usage, "cannot be the name"},
		{"logout --cluster stagign", exit.Usage, "not logged in"},
		{"PACELINE_TOKEN=" + production.token + list + "--cluster staging", exit.NoLeader, "does not belong"},
	} {
		u.expect(c.line, c.code, c.want)
	}

	// A damaged login still counts, so the other one does not become the only one.
	u.expect("logout --cluster default", exit.OK, "logged out")
	if err := os.WriteFile(u.file+".d/staging.json", []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	u.expect(list, exit.Usage, "several clusters")
	u.expect(list+"--cluster staging", exit.Usage, "logout --cluster staging")
	u.expect("login --cluster staging --token "+staging.token+" "+staging.URL, exit.Usage, "cannot read")
	u.expect("logout --cluster staging", exit.OK, "logged out")
	u.expect(list, exit.OK, "of-p")

	if production.foreignTokens.Load()+staging.foreignTokens.Load()+old.foreignTokens.Load() > 0 {
		t.Error("a node has received another cluster's token")
	}
}

func TestLoginKeepsTheLoginThatManagesMachines(t *testing.T) {
	node, u := newNamedNode(t, "production", "p"), newUser(t)
	store := logins.StoreOf(func(string) string { return u.file })
	machine := logins.Machine{SSH: ssh.Target{User: "root", Host: "127.0.0.1", Port: 1}, Node: "n1"}
	if err := store.Save(&logins.Login{Name: "production", Token: "admin", Cluster: "p", Machines: []logins.Machine{machine}}); err != nil {
		t.Fatal(err)
	}

	login := "login --cluster production --token " + node.token + " " + node.URL
	u.expect(login, exit.Usage, "would replace your login production")
	u.expect("logout", exit.OK, "paceline cluster create production root@127.0.0.1:1")
	u.expect(login, exit.OK, "logged in")
	u.expect(login, exit.OK, "logged in")
}

func TestRenameMovesTheRecoveryKey(t *testing.T) {
	node, u := newNamedNode(t, "staging", "s"), newUser(t)
	u.expect("login --cluster staging --token "+node.token+" "+node.URL, exit.OK, "logged in")
	dir := logins.StoreOf(func(string) string { return u.file }).Dir()
	for _, name := range []string{"staging.5f0c.recovery-key", "staging-2.77aa.recovery-key"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	u.expect("cluster rename live --yes", exit.OK, "moved the recovery key to "+filepath.Join(dir, "live.5f0c.recovery-key"))
	for _, name := range []string{"live.5f0c.recovery-key", "staging-2.77aa.recovery-key"} {
		if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
			t.Error(err)
		}
	}
}

func TestLoginThroughSSH(t *testing.T) {
	tier.Require(t, tier.CI)
	network := sshtest.NewNetwork(t)
	node, other := newNamedNode(t, "production", "p"), newNamedNode(t, "production", "x")
	api := node.Listener.Addr().String()
	first, second := network.Start(sshtest.Known, api), network.Start(sshtest.Known, api)
	foreign, closed := network.Start(sshtest.Known, other.Listener.Addr().String()), network.Start(sshtest.Known, "")
	changed := network.Start(sshtest.Changed, api)

	u := newUser(t)
	login := "PACELINE_TOKEN=" + node.token + " login"
	u.expect(login+" "+first.Target, exit.Usage, "ssh://"+first.Target)
	u.expect(login+" ssh://"+first.Target+" ssh://"+first.Target, exit.Usage, "named twice")
	u.expect("login --token from-a-token-file ssh://"+first.Target, exit.Usage, "paceline token create")
	u.expect(login+" ssh://"+foreign.Target, exit.NoLeader, "not of this machine's cluster")
	u.expect(login+" ssh://"+closed.Target, exit.NoLeader, "refused the tunnel")
	u.expect(login+" ssh://"+changed.Target, exit.NoLeader, "host key has changed")
	u.expect("logout --cluster production", exit.Usage, "not logged in")

	u.expect(login+" ssh://"+foreign.Target+" ssh://"+first.Target+" ssh://"+second.Target, exit.OK, "logged in to cluster production (3 machines")
	u.expect("template list -o name", exit.OK, "of-p")
	u.expect("template list -o name", exit.OK, "of-p")
	if got := first.Connections.Load(); got != 1 {
		t.Errorf("three commands made %d connections to a machine", got)
	}

	first.Stop()
	u.expect("template list -o name", exit.OK, "of-p")
	second.Stop()
	u.expect("template list", exit.NoLeader, "cannot reach the cluster through SSH")

	if other.foreignTokens.Load() > 0 {
		t.Error("another cluster has received the token")
	}
}
