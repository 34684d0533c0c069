package cli_test

import (
	"context"
	"errors"
	"flag"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/durablekeys/durablekeystest"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/monitoring/notify"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func TestMain(m *testing.M) {
	_ = flag.Set("rapid.checks", tier.Pick("1", "5", "100")) // of TestRandomDirectories
	_ = flag.Set("test.parallel", "4")                       // a script that waits must not keep the others from running
	testscript.Main(m, map[string]func(){
		"paceline": func() {
			root := cli.New(cli.Options{In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Version: "test", Args: os.Args[1:], Resolver: zone{}})
			os.Exit(cli.Run(context.Background(), root, os.Args[1:]))
		},
	})
}

// patience bounds every wait of the tests; nothing depends on its length.
const patience = 20 * time.Second

const tokens = "viewer:viewer-token-0001\noperator:operator-token-01\ndeployer:deployer-token-01\nadmin:admin-token-000001\n"

// TestScripts runs the commands against the real API over a real state machine.
// A script changes the cluster behind the API's back with the commands below.
// It says "exec paceline" only where it needs a process (input, signals, the
// background, a long wait): starting one costs more than the command.
func TestScripts(t *testing.T) {
	tier.SkipWithRaceDetector(t)
	testscript.Run(t, testscript.Params{
		Files:               scriptsOfTier(t),
		RequireExplicitExec: true,
		Setup:               func(e *testscript.Env) error { return setup(e, func(*httpapi.Config) {}) },
		Cmds:                scriptCommands(),
	})
}

// scriptsOfTier returns the paths of the scripts. The quick tier leaves out those that start a process.
func scriptsOfTier(t *testing.T) []string {
	dir, err := filepath.Abs("testdata") // the working directory changes
	if err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "*.txtar"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s has no scripts: %v", dir, err)
	}
	if tier.Includes(tier.CI) {
		return files
	}

	return slices.DeleteFunc(files, func(file string) bool {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return strings.Contains(string(text), "exec paceline")
	})
}

func scriptCommands() map[string]func(*testscript.TestScript, bool, []string) {
	return map[string]func(*testscript.TestScript, bool, []string){
		"pricedpool": pricedPool, "reshard": reshard, "execcode": execCode,

		"advance": advance, "rolling": rolling, "rounds": rounds, "report": report, "launch": launch, "forget": forget, "broken": broken, "run": run, "code": code, "follows": follows, "unheard": unheard,
		"webhooks": webhooks, "undelivered": undelivered, "watch": advanceWatch, "ca": ca, "oldnode": oldnode, "othercluster": otherCluster,
		"volumes": volumes, "image": image, "hostile": hostile, "tame": tame, "sweep": sweep, "machines": machines, "planned": planned, "webnodes": webNodes,
	}
}

type clusterKey struct{}

func setup(e *testscript.Env, change func(*httpapi.Config)) error {
	cluster := httpapitest.New("n1")
	httpapitest.Web(cluster)
	cluster.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	file := e.WorkDir + "/tokens"
	if err := os.WriteFile(file, []byte(tokens), 0o600); err != nil {
		return err
	}
	past, stop := httpapitest.History(cluster, e.WorkDir)
	e.Defer(stop)
	issuer := &fakeCA{cluster: cluster}
	e.Values[fakeCAKey{}] = issuer
	disks := &httpapitest.Disks{Cluster: cluster}
	e.Values[disksKey{}] = disks
	images := &registry{cluster: cluster}
	e.Values[registryKey{}] = images
	trail := &httpapitest.Audit{}
	e.Values[auditKey{}] = trail
	serve := func(tokenFile string) (*httptest.Server, error) {
		var open func(remote, local netip.Addr) bool
		if tokenFile == "" {
			open = httpapitest.Open
		}
		config := httpapi.Config{
			Open: open, Served: issuer, Secrets: unsealed{}, History: past, Notifiers: notify.NewSender("n1", plainSecrets{}, nil),
			Keys: oneShardKeys{}, Jobs: httpapitest.Jobs{}, Artifacts: recordedUploads{cluster}, Volumes: disks, Images: images, Audit: trail,
			Node: "n1", Version: "test", Cluster: cluster, Status: cluster.Status,
			Metrics: &httpapitest.Sink{}, Logs: httpapitest.Logs{Text: "one\ntwo\nthree\n"}, Heartbeats: &httpapitest.Hearts{}, TokenFile: tokenFile,
		}
		config.Interpreters = someInterpreters
		config.Status = func() client.ClusterStatus { return statusOf(cluster) }
		config.AccessLogs = someRequests()
		config.ShardLoads = someShardLoads{}
		config.DurableKeys = durablekeystest.Inspector{}
		config.DurableCounter = durablekeystest.Inspector{}
		config.DurableSender = &durablekeystest.Sender{}
		config.Repairs = &durablekeystest.Repairer{}
		config.TurnHistory = durablekeystest.TurnHistory{}
		config.Eraser = drainedAreDown{cluster}
		change(&config)
		s, err := httpapi.New(config)
		if err != nil {
			return nil, err
		}
		s.Start()
		l := httptest.NewServer(s)
		e.Defer(func() {
			_ = s.Shutdown(context.Background())
			l.Close()
		})
		return l, nil
	}
	open, err := serve("")
	if err != nil {
		return err
	}
	guarded, err := serve(file)
	if err != nil {
		return err
	}
	e.Values[clusterKey{}] = cluster
	e.Setenv("GORACE", "atexit_sleep_ms=0")                  // or each command takes a second longer
	e.Setenv("PACELINE_LOGIN_FILE", e.WorkDir+"/login.json") // not that of whoever runs the tests
	e.Setenv("PACELINE_ENDPOINTS", open.URL)
	e.Setenv("OPEN", open.URL)
	e.Setenv("GUARDED", guarded.URL)
	e.Setenv("ONE", httpapitest.InstanceID(1))
	e.Setenv("TWO", httpapitest.InstanceID(2))
	return nil
}

func clusterOf(ts *testscript.TestScript) *httpapitest.Cluster {
	return ts.Value(clusterKey{}).(*httpapitest.Cluster)
}

// othercluster sends the following commands to another, empty cluster.
func otherCluster(ts *testscript.TestScript, _ bool, _ []string) {
	cluster := httpapitest.New("n1")
	cluster.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	s, err := httpapi.New(httpapi.Config{Open: httpapitest.Open, Node: "n1", Version: "test", Cluster: cluster, Status: cluster.Status, Volumes: &httpapitest.Disks{Cluster: cluster}})
	ts.Check(err)

	node := httptest.NewServer(s)
	ts.Defer(node.Close)
	ts.Setenv("PACELINE_ENDPOINTS", node.URL)
}

// report ID STATE [HEALTH] says as the node what became of an instance.
func report(ts *testscript.TestScript, _ bool, args []string) {
	health := fsm.Health("")
	if len(args) > 2 {
		health = fsm.Health(args[2])
	}
	clusterOf(ts).Report(args[0], fsm.InstanceState(args[1]), health)
}

// rounds GROUP CPU... evaluates a group once for each value, as the autoscaler does.
func rounds(ts *testscript.TestScript, _ bool, args []string) {
	c := clusterOf(ts)
	for _, text := range args[1:] {
		cpu, err := strconv.ParseFloat(text, 64)
		ts.Check(err)
		g, _ := c.State().Groups.Get(args[0])
		b, round := c.State().BasisOf(g), fsm.RecordRound{Term: fsmtest.Term, Revision: c.State().Revision()}
		e := policy.Decide(&b, &fsm.Observation{At: c.Now(), Interval: fsm.Duration(time.Second), Readings: []fsm.Reading{{Metric: "cpu", Value: cpu, Total: cpu}}})
		round.Add(g.Name, &e, "")
		c.Must(round)
	}
}

// launch GROUP ID places an instance as the reconciler does.
func launch(ts *testscript.TestScript, _ bool, args []string) {
	clusterOf(ts).Must(fsm.LaunchInstances{Group: args[0], Term: fsmtest.Term, Launches: []fsm.Launch{{ID: args[1], Node: "n1"}}})
}

// rolling GROUP [ID] waits until a command in the background has begun a rollout, or the one with an ID.
func rolling(ts *testscript.TestScript, _ bool, args []string) {
	c := clusterOf(ts)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()

	isAwaited := func(r *fsm.Rollout) bool { return r != nil && (len(args) < 2 || strconv.Itoa(r.ID) == args[1]) }
	for s := c.State(); !isAwaited(s.ActiveRollout(args[0])); {
		var err error
		s, err = c.WaitIndex(ctx, s.Index()+1)
		ts.Check(err)
	}
}

// advance GROUP STATE [OUTCOME] moves a rollout on as the reconciler does.
func advance(ts *testscript.TestScript, _ bool, args []string) {
	p := fsm.RolloutProgress{State: fsm.RolloutState(args[1]), Outcome: append(args, "")[2]}
	clusterOf(ts).Must(fsm.AdvanceRollout{Group: args[0], Term: fsmtest.Term, Revision: fsm.AnyRevision, RolloutProgress: p})
}

// forget GROUP removes a group as the reconciler does, once it is being deleted.
func forget(ts *testscript.TestScript, _ bool, args []string) {
	c := clusterOf(ts)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for s := c.State(); ; {
		if g, ok := s.Groups.Get(args[0]); ok && g.Deleting {
			break
		}
		var err error
		s, err = c.WaitIndex(ctx, s.Index()+1)
		ts.Check(err)
	}
	c.Must(fsm.RemoveGroup{Group: args[0]})
}

// broken KIND makes every write fail with an error of a kind.
func broken(ts *testscript.TestScript, _ bool, args []string) {
	clusterOf(ts).FailWrites(fsm.Errorf(fsm.Kind(args[0]), "cluster", "", "cannot do this now"))
}

// follows N waits until services were answered for N times and one reader waits
// for the next change.
func follows(ts *testscript.TestScript, _ bool, args []string) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	c, err := client.New(client.Config{Endpoints: []string{ts.Getenv("PACELINE_ENDPOINTS")}})
	ts.Check(err)
	defer c.Close()
	for {
		a, err := c.Raw(ctx, "GET", "/metrics", nil)
		ts.Check(err)
		text := string(a.Body)
		if strings.Contains(text, `{code="2xx",method="GET",route="/v1/services/{group}"} `+args[0]+"\n") &&
			strings.Contains(text, "paceline_http_service_watchers 1\n") {
			return
		}
	}
}

// unheard AGE makes the node's state one that no leader has confirmed for a time.
func unheard(ts *testscript.TestScript, _ bool, args []string) {
	age, err := time.ParseDuration(args[0])
	ts.Check(err)
	clusterOf(ts).Grow(age)
}

// workDir guards the working directory of this process, which all scripts share.
var workDir sync.Mutex

// inProcess runs paceline in this process, and returns its exit code.
func inProcess(ts *testscript.TestScript, args []string) int {
	workDir.Lock()
	defer workDir.Unlock()
	back, err := os.Getwd()
	ts.Check(err)
	ts.Check(os.Chdir(ts.MkAbs(".")))
	defer func() { ts.Check(os.Chdir(back)) }()
	root := cli.New(cli.Options{Resolver: zone{}, In: strings.NewReader(""), Out: ts.Stdout(), Err: ts.Stderr(), Env: ts.Getenv, Version: "test", Args: args})
	return cli.Run(context.Background(), root, args)
}

// run COMMAND ARGS… runs paceline and checks that it succeeds.
func run(ts *testscript.TestScript, neg bool, args []string) {
	code(ts, neg, append([]string{"0"}, args...))
}

// code N COMMAND ARGS… runs paceline and checks its exit code.
func code(ts *testscript.TestScript, neg bool, args []string) {
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	if got := inProcess(ts, args[1:]); (got == want) == neg {
		ts.Fatalf("paceline %q: exit code %d, want %d", args[1:], got, want)
	}
}

// execcode N COMMAND ARGS… is code for a command that fails after waiting a second or more.
// It starts a process, because the wait would hold workDir, and with it all other scripts.
func execCode(ts *testscript.TestScript, _ bool, args []string) {
	err := ts.Exec("paceline", args[1:]...)
	exit, hasFailed := errors.AsType[*exec.ExitError](err)
	if !hasFailed || strconv.Itoa(exit.ExitCode()) != args[0] {
		ts.Fatalf("paceline %q: %v, want exit code %s", args[1:], err, args[0])
	}
}

// oneShardKeys give the keyspace "orders" a shard to export.
type oneShardKeys struct{ httpapitest.Keys }

func (k oneShardKeys) Keyspace(ctx context.Context, name string) (*fsm.Keyspace, error) {
	row, err := k.Keys.Keyspace(ctx, name)
	if name == "orders" {
		row.Shards = 1
	}
	return row, err
}
