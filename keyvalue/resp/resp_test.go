package resp_test

import (
	"bytes"
	"context"
	"encoding/csv"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/datadriven"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/tidwall/redcon"
	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/resp"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// pipes is a listener whose connections are made in the process.
type pipes struct {
	conns chan net.Conn
	ended chan struct{}
}

// Accept implements [net.Listener].
func (p pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.ended:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (p pipes) Close() error {
	close(p.ended)
	return nil
}

// Addr implements [net.Listener].
func (p pipes) Addr() net.Addr { return &net.TCPAddr{} }

// ports are the two servers of a node.
type ports struct {
	plain, cluster pipes
	conns          map[string]net.Conn
	store          *store.Store
	faults         *faultyStore
	world          *storetest.World
	metrics        *prometheus.Registry
	view           *view
	revoked        atomic.Bool // no token is valid any more
	disconnected   atomic.Bool // from all other nodes
}

const token = "a-token-of-an-operator"

// leaderless keeps the servers from telling whether a token is good.
var leaderless atomic.Bool

// A client authenticates once. That nobody can look at its token for a while does not make
// it a stranger.
func TestTokensOutliveAnElection(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		conn := p.dial("it", p.cluster)
		ask := func(line string) string {
			t.Helper()
			if _, err := conn.Write([]byte(line + "\r\n")); err != nil {
				t.Fatal(err)
			}
			b := make([]byte, 1000)
			n, err := conn.Read(b)
			if err != nil {
				t.Fatal(err)
			}
			return string(b[:n])
		}
		ask("AUTH " + token)
		time.Sleep(time.Minute) //archtest:ok virtual time: the token is looked at again
		leaderless.Store(true)
		during := ask("ECHO a")
		leaderless.Store(false)
		if after := ask("ECHO a"); !strings.HasPrefix(during, "-CLUSTERDOWN") || after != "$1\r\na\r\n" {
			t.Errorf("without a leader: %q, then: %q", during, after)
		}
	})
}

// inCluster runs a test with a node that clients of Redis reach, in virtual time.
func inCluster(t *testing.T, test func(t *testing.T, p *ports)) {
	synctest.Test(t, func(t *testing.T) {
		commands := resp.NewCommands()
		w := storetest.New(t, commands, "n1")
		defer w.Close()
		w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "carts", Shards: 16, Replication: fsm.Multi, Transactions: fsm.PerShard}})
		ctx, cancel := context.WithCancel(t.Context())
		p := &ports{conns: map[string]net.Conn{}, store: w.Nodes()["n1"].Store}
		p.faults = &faultyStore{Store: p.store}
		p.world, p.view = w, &view{Node: w.Nodes()["n1"]}
		p.metrics = prometheus.NewRegistry()
		broker := resp.NewBroker("n1", p.view, p.metrics)
		defer broker.Close()
		cfg := resp.Config{
			Broker: broker, Node: "n1", Cluster: p.view, Store: p.faults, Commands: commands, Logger: slog.New(slog.DiscardHandler),
			Direct:       func(context.Context, string) string { return "10.0.0.1:7706" },
			Disconnected: func(string) bool { return p.disconnected.Load() },
		}
		ended := make(chan error, 2)
		serve := func(l *pipes) {
			*l = pipes{make(chan net.Conn), make(chan struct{})}
			s := resp.New(cfg)
			go func() { ended <- s.Serve(ctx, *l) }()
		}
		serve(&p.plain)
		cfg.Redirects = true
		cfg.Authorize = func(_ context.Context, _ net.Conn, given string) (*fsm.Token, error) {
			switch {
			case leaderless.Load():
				return nil, fsm.Errorf(fsm.Unavailable, "", "", "this node hears no leader")
			case given == "":
				return nil, nil
			case p.revoked.Load():
			case given == token:
				return &fsm.Token{Role: fsm.RoleAdmin}, nil
			case given == "a-token-that-reads":
				return &fsm.Token{Data: []string{"default:r"}}, nil
			}
			return nil, fsm.Errorf(fsm.Unauthorized, "", "", "the token is not known")
		}
		serve(&p.cluster)
		defer func() {
			cancel()
			for range 2 {
				if err := <-ended; err != nil {
					t.Error(err)
				}
			}
		}()
		test(t, p)
	})
}

// dial returns the connection of a name, which is new at first.
func (p *ports) dial(name string, to pipes) net.Conn {
	if p.conns[name] == nil {
		here, there := net.Pipe()
		to.conns <- there
		p.conns[name] = here
	}
	return p.conns[name]
}

// ask sends a request and returns its answers.
func ask(conn net.Conn, request string, answers int) (string, error) {
	go func() { _, _ = conn.Write([]byte(request)) }()
	var got []byte
	var out strings.Builder
	for buf := make([]byte, 1<<16); answers > 0; {
		_ = conn.SetReadDeadline(time.Now().Add(10 * time.Second))
		n, err := conn.Read(buf)
		if err != nil {
			return out.String(), err
		}
		got = append(got, buf[:n]...)
		for answers > 0 {
			n, r := redcon.ReadNextRESP(got)
			if n == 0 {
				break
			}
			write(&out, r, "")
			got, answers = got[n:], answers-1
		}
	}
	return out.String(), nil
}

func write(out *strings.Builder, r redcon.RESP, indent string) {
	switch {
	case r.Type == redcon.Array:
		fmt.Fprintf(out, "%s%d:\n", indent, r.Count)
		r.ForEach(func(item redcon.RESP) bool {
			write(out, item, indent+"  ")
			return true
		})
	case r.Type == redcon.Bulk && r.Data == nil:
		fmt.Fprintf(out, "%snothing\n", indent)
	case r.Type == redcon.Bulk:
		fmt.Fprintf(out, "%s%q\n", indent, r.Data)
	default:
		fmt.Fprintf(out, "%s%c%s\n", indent, r.Type, r.Data)
	}
}

// encode makes a request of lines whose arguments may stand in double quotes.
func encode(t *testing.T, lines string) string {
	r := csv.NewReader(strings.NewReader(lines))
	r.Comma, r.FieldsPerRecord = ' ', -1
	list, err := r.ReadAll()
	if err != nil {
		t.Fatal(err)
	}
	var b []byte
	for _, args := range list {
		b = redcon.AppendArray(b, len(args))
		for _, a := range args {
			b = redcon.AppendBulkString(b, a)
		}
	}
	return string(b)
}

// TestScripts sends the lines of testdata/*.txt, one by one. `pipeline` sends them at once, `cluster` to the port for
// cluster clients.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, path string) {
		inManyShards(t, func(t *testing.T, p *ports) {
			datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
				t.Helper()
				lines := strings.Split(strings.TrimSpace(d.Input), "\n")
				conn := "a"
				d.MaybeScanArgs(t, "client", &conn)
				to := p.plain
				switch d.Cmd {
				case "sleep":
					wait, err := time.ParseDuration(d.Input)
					if err != nil {
						t.Fatal(err)
					}
					time.Sleep(wait) //archtest:ok virtual time
					return ""
				case "pipeline":
					lines = []string{strings.Join(lines, "\n")}
				case "cluster":
					to, conn = p.cluster, conn+" of the cluster's port"
				}
				var out strings.Builder
				for _, line := range lines {
					got, err := ask(p.dial(conn, to), encode(t, line), strings.Count(line, "\n")+1)
					out.WriteString(got)
					if err != nil {
						fmt.Fprintf(&out, "the connection ends: %v\n", err)
						delete(p.conns, conn)
					}
				}
				return out.String()
			})
		})
	})
}

// TestGarbage sends what no client should. The server must go on answering others.
func TestGarbage(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		for _, request := range []string{
			"POST / HTTP/1.1\r\nHost: x\r\n\r\n", "*1\r\n$9223372036854775807\r\nx\r\n", "*9223372036854775807\r\n$1\r\nx\r\n",
			"*-1\r\n", "*1\r\n$-1\r\n", "\x16\x03\x01\x02\x00\r\n", "*2\r\n$3\r\nGET\r\n$5\r\nab", "$\r\n\r\n*0\r\n*1\r\nx",
		} {
			conn := p.dial(request, p.plain)
			_, _ = conn.Write([]byte(request))
			_ = conn.SetReadDeadline(time.Now().Add(time.Second))
			answer := make([]byte, 1000)
			n, _ := conn.Read(answer)
			if n > 0 && !bytes.HasPrefix(answer, []byte("-ERR")) {
				t.Errorf("%q gets %q", request, answer[:n])
			}
			_ = conn.Close()
		}
		if got, err := ask(p.dial("b", p.plain), "PING\r\n", 1); got != "+PONG\n" {
			t.Errorf("%q, %v", got, err)
		}
	})
}

// A web page can make a browser send a request whose body has commands.
func TestHTTPRequestsRunNoCommands(t *testing.T) {
	inCluster(t, func(t *testing.T, p *ports) {
		for _, head := range []string{"POST / HTTP/1.1\r\n", "PRI * HTTP/2.0\r\n\r\nSM\r\n"} {
			if got, _ := ask(p.dial(head, p.plain), head+"\r\nPING\r\n", 3); strings.Contains(got, "PONG") {
				t.Errorf("after %q: %q", head, got)
			}
		}
	})
}

// TestUnknownOutcome gives a client an error that it does not take for a refusal, which it would repeat.
func TestUnknownOutcome(t *testing.T) {
	for kind, want := range map[fsm.Kind]string{fsm.NoLeader: "-CLUSTERDOWN", fsm.Unavailable: "-CLUSTERDOWN", fsm.UnknownOutcome: "-ERR", fsm.Invalid: "-ERR"} {
		if got := resp.AppendProblem(nil, fsm.Errorf(kind, "write", "", "fails")); !strings.HasPrefix(string(got), want+" ") {
			t.Errorf("%s: %s", kind, got)
		}
	}
}
