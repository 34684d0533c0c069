package turns_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/listeners"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

const group, data = "lots", "lots-data"

// world has three nodes with real stores, in virtual time. It stands for their proxies, and for the program.
type world struct {
	*storetest.World
	t     *testing.T
	nodes map[string]*node

	// before, if it is set, is called in each run. Its error takes the place of the reply.
	before atomic.Pointer[func(ctx context.Context, t turn) error]
	// program, if it is set, takes the place of the usual one.
	program atomic.Pointer[durablekeys.TurnSender]
	// loses, if it is set, says whether the answer of a call for a key's leader is lost.
	loses atomic.Pointer[func(key string) bool]
	// afterRing, if it is set, is called between the ringing of an alarm and its turn.
	afterRing atomic.Pointer[func()]
	// freeDisk is the space that each node's disk reports.
	freeDisk atomic.Int64
	// memoryBytes is that of the nodes which start from now on.
	memoryBytes int64
	// lacksLeader makes the runners' strong reads fail, as during an election.
	lacksLeader atomic.Bool
	// lacksTasks makes the program one of a version that does not handle tasks.
	lacksTasks atomic.Bool

	mu   sync.Mutex
	runs []turn
	// outcomes are what the runners have reported.
	outcomes []turns.Outcome
	sockets  []*socket
}

type node struct {
	client    *turns.Client
	runner    *turns.Runner
	scheduler *scheduler.Scheduler
	stop      func()
	queue     *scheduler.Queue
	listeners *listeners.Client
}

func withWorld(t *testing.T, test func(*testing.T, *world)) { withVersion(t, true, test) }

func withVersion(t *testing.T, hasTurns bool, test func(*testing.T, *world)) {
	withCluster(t, fsm.NewestLevel, hasTurns, test)
}

func withCluster(t *testing.T, level int, hasTurns bool, test func(*testing.T, *world)) {
	template := fsm.Template{Turns: hasTurns}
	if hasTurns {
		template.Handles = []string{fsm.HandlesTasks, fsm.HandlesListeners}
	}
	withTemplate(t, level, template, test)
}

// withTemplate is withCluster for a template of which only Turns and Handles are set.
func withTemplate(t *testing.T, level int, template fsm.Template, test func(*testing.T, *world)) {
	template.Name, template.Driver, template.Command = "web", "process", fsm.SampleCommand
	synctest.Test(t, func(t *testing.T) {
		w := &world{World: storetest.NewAt(t, level, nil), t: t, nodes: map[string]*node{}}
		w.freeDisk.Store(1 << 40)
		defer w.Close()
		defer w.stopAll()
		for _, name := range []string{"n1", "n2", "n3"} {
			w.start(name, &storetest.Disk{SpareLog: 64 << 20, FreeBytes: &w.freeDisk})
		}

		service := &fsm.Service{Hosts: []string{"lots.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
		w.Node(fsm.Node{Name: "worker"})
		w.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
		w.Must(fsm.PutTemplate{Template: template})
		w.Must(fsm.ApplyDescriptions{
			Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: group, Template: "web", MaxSize: 1, Desired: 1, Service: service}}},
			Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: group, Shards: 4}}, {Keyspace: fsm.Keyspace{Name: data, Shards: 4}}},
		})
		w.Run(group, "i1", "worker", "127.0.0.1:1", fsm.Healthy)

		w.Until("the data has settled", func() bool {
			st := w.State()
			isMoving := func(r fsm.Replicas) bool { return len(r.InSync) < 3 || st.NodeWith(r.Leader) != r.Target[0] }
			return !slices.ContainsFunc(st.ReplicasOf(data), isMoving) && entries.OwnerOf(st, group, "a") != nil
		})
		pass(2 * time.Second)
		test(t, w)
	})
}

func pass(d time.Duration) { time.Sleep(d) } //archtest:ok virtual time

// electingCluster applies [world.lacksLeader].
type electingCluster struct {
	turns.Cluster
	w *world
}

func (c electingCluster) StrongState(ctx context.Context) (*fsm.State, error) {
	if c.w.lacksLeader.Load() {
		return nil, fsm.Errorf(fsm.NoLeader, "cluster", "", "has no leader")
	}
	return c.Cluster.StrongState(ctx)
}

func (w *world) start(name string, disk *storetest.Disk) {
	n := w.Start(name, disk)
	keys, queue := n.Store.Turns(), scheduler.NewQueue(n, name)
	cfg := turns.Config{Cluster: electingCluster{n, w}, Queue: queue, Store: keys, Caller: lossyCaller{keys, w}, Nodes: keys, Sender: w, Alarms: hookedAlarms{n.Store.DurableKeys(), w}, Observe: w.observe}
	cfg.MemoryBytes = w.memoryBytes
	hub := listeners.NewHub(listeners.Config{Node: name, Cluster: n, Store: keys, Caller: cfg.Caller})
	cfg.Audience = hub
	runner := turns.NewRunner(cfg)
	keys.HandleTurns(runner.Serve)
	s := scheduler.New(scheduler.Config{Store: cfg.Alarms, Queue: queue, Kinds: append(runner.Kinds(), repairerOf(n).Kind()), Log: slog.New(slog.DiscardHandler)})

	ctx, cancel := context.WithCancel(w.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { s.Run(ctx) })
	wg.Go(func() { hub.Run(ctx) })
	stop := func() {
		cancel()
		wg.Wait()
	}
	client := turns.NewClient(n, cfg.Caller)
	w.nodes[name] = &node{client, runner, s, stop, queue, listeners.NewClient(n, client)}
}

// addOwner starts the instance i2, and waits until it owns keys.
func (w *world) addOwner() {
	g, _ := w.State().Groups.Get(group)
	w.Must(fsm.PutGroup{Group: fsm.Group{Name: group, Template: "web", MaxSize: 2, Desired: 2, Service: g.Service}})
	w.Run(group, "i2", "worker", "127.0.0.1:2", fsm.Healthy)
	pass(2 * time.Minute)

	if !slices.ContainsFunc(numbers(20), func(key string) bool { return entries.OwnerOf(w.State(), group, key).ID == "i2" }) {
		w.t.Fatal("the new instance owns no key")
	}
}

func (w *world) stopAll() {
	for _, s := range w.sockets {
		s.Close(durablekeys.NodeStopping)
	}
	if len(w.sockets) > 0 {
		pass(time.Minute)
	}

	for _, n := range w.nodes {
		n.stop()
	}
}

func (w *world) kill(name string) {
	w.nodes[name].stop()
	w.Kill(name)
}

// lossyCaller loses the answers that its world asks for.
type lossyCaller struct {
	turns.Caller
	w *world
}

func (c lossyCaller) CallLeader(ctx context.Context, group, key string, call []byte) ([]byte, error) {
	answer, err := c.Caller.CallLeader(ctx, group, key, call)
	if loses := c.w.loses.Load(); loses != nil && (*loses)(key) {
		return nil, fsm.Errorf(fsm.UnknownOutcome, "", "", "lost")
	}
	return answer, err
}

func (w *world) loseAnswers(loses func(key string) bool) { w.loses.Store(&loses) }

func (w *world) beforeRuns(before func(context.Context, turn) error) { w.before.Store(&before) }

// turn is what the program reads.
type turn struct {
	ID, Key, Kind, Method, From string
	Body                        json.RawMessage
	Alarm                       *time.Time
	Values                      state
	Reads                       []json.RawMessage

	Name, Task, Error string
	Attempt           int
	Result            json.RawMessage

	// Trace and TraceState come beside the JSON.
	Trace      durablekeys.Trace      `json:"-"`
	TraceState durablekeys.TraceState `json:"-"`
}

// state counts a key's requests and alarms, and has the bodies of its messages.
type state struct {
	Requests int      `json:"requests"`
	Alarms   int      `json:"alarms"`
	Messages []string `json:"messages"`
	Closings int      `json:"closings,omitempty"`
	// Results has the error of each result, or else its JSON.
	Results []string `json:"results,omitempty"`
}

// SendTurn implements [durablekeys.TurnSender].
func (w *world) SendTurn(ctx context.Context, run *durablekeys.Run) error {
	if other := w.program.Load(); other != nil {
		return (*other).SendTurn(ctx, run)
	}
	return w.runUsual(ctx, run)
}

func (w *world) runUsual(ctx context.Context, run *durablekeys.Run) error {
	var t turn
	if err := json.Unmarshal(run.JSON, &t); err != nil {
		w.t.Errorf("the turn %s: %v", run.JSON, err)
	}
	if run.ID != t.ID {
		w.t.Errorf("the run of the turn %s has the ID %q", run.JSON, run.ID)
	}
	t.Trace, t.TraceState = run.Trace, run.TraceState
	run.Handles = w.handlesOf(run.Key)
	run.Instance.Store(new("i1"))
	if run.Needs == fsm.HandlesTasks && w.lacksTasks.Load() {
		return fsm.Errorf(durablekeys.Unhandled, "", "", "the version does not handle tasks")
	}

	w.mu.Lock()
	w.runs = append(w.runs, t)
	w.mu.Unlock()

	if isTask(t) && !bodyOf(t).Until.IsZero() {
		async.Sleep(ctx, bodyOf(t).Until.Sub(w.Now()))
	} else if before := w.before.Load(); before != nil && t.Kind != "open" { // which only prepares a closing turn
		if err := (*before)(ctx, t); err != nil {
			return err
		}
	}
	reply, _ := json.Marshal(replyTo(t))
	if isTask(t) {
		reply = replyToTask(t)
	}
	_, err := run.Accept(reply)
	return err
}

// replyTo counts the turn, and responds with the number of requests. The members of a request's body replace those of the reply.
// It returns the message "ping" to its sender.
func replyTo(t turn) map[string]any {
	s := t.Values
	switch {
	case t.Kind == "alarm":
		s.Alarms++
	case t.Kind == "close":
		s.Closings++
	case t.Kind == "result":
		s.Results = append(s.Results, cmp.Or(t.Error, string(t.Result)))
	case t.Kind == "message":
		s.Messages = append(s.Messages, strings.Trim(string(t.Body), `"`))
	case t.Method == "GET" && t.Kind == "request":
		return map[string]any{"body": s}
	default:
		s.Requests++
	}

	reply := map[string]any{"values": s, "body": s.Requests}
	if t.Kind == "request" {
		var asked map[string]any
		_ = json.Unmarshal(t.Body, &asked)
		maps.Copy(reply, asked)
	}
	if t.Kind == "result" {
		maps.Copy(reply, bodyOf(t).Then)
	}
	if string(t.Body) == `"ping"` {
		reply["send"] = []map[string]any{{"to": t.From, "body": "ping"}}
	}
	if _, keepsAlarm := reply["unlessSet"]; keepsAlarm && t.Alarm != nil {
		reply["alarm"] = t.Alarm
	}
	delete(reply, "unlessSet")

	if query := reply["read"]; query != nil && len(t.Reads) == 0 {
		return map[string]any{"read": query}
	}
	if len(t.Reads) > 0 {
		reply["read"], reply["body"] = nil, t.Reads[0]
	}
	return reply
}

// runsOf returns the runs of a key's turns of a kind.
func (w *world) runsOf(key, kind string) []turn {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.runs), func(t turn) bool { return t.Key != key || t.Kind != kind || t.Method == "GET" })
}

// ask returns the status and the body of a response, or else the kind of the error.
func (w *world) ask(entry, method, key, body string, fields ...string) string {
	head := fmt.Sprintf("%s /%s HTTP/1.1\r\nContent-Type: application/json\r\n%s\r\n\r\n", method, key, strings.Join(fields, "\r\n"))
	response, err := w.nodes[entry].client.TakeTurn(w.t.Context(), group, key, []byte(head), []byte(body), nil)
	if err != nil {
		return string(fsm.KindOf(err))
	}

	line, text, _ := strings.Cut(string(response), "\r\n\r\n")
	return strings.Fields(line)[1] + " " + text
}

// post enters through a node that does not lead the key.
func (w *world) post(key, body string, fields ...string) string {
	return w.ask(w.follower(key), "POST", key, body, fields...)
}

// begin is post, but returns once the request waits.
func (w *world) begin(method, key, body string, fields ...string) <-chan string {
	result, entry := make(chan string, 1), w.follower(key)
	go func() { result <- w.ask(entry, method, key, body, fields...) }()
	synctest.Wait()
	return result
}

func (w *world) leader(key string) string { return entries.LeaderOf(w.State(), group, key) }

func (w *world) follower(key string) string {
	running := slices.Sorted(maps.Keys(w.Nodes()))
	return running[slices.IndexFunc(running, func(name string) bool { return name != w.leader(key) })]
}

func (w *world) state(key string) (s state) {
	w.t.Helper()
	got := w.ask(w.follower(key), "GET", key, "")
	if err := json.Unmarshal([]byte(strings.TrimPrefix(got, "200 ")), &s); err != nil {
		w.t.Fatalf("a GET of %s has got %q", key, got)
	}
	return s
}

func (w *world) want(got, want string) {
	w.t.Helper()
	if got != want {
		w.t.Fatalf("got %.200q, want %q", got, want)
	}
}

func (w *world) wantMessages(key string, want ...string) {
	w.t.Helper()
	if got := w.state(key).Messages; !slices.Equal(got, want) {
		w.t.Fatalf("%s has got the messages %q, want %q", key, got, want)
	}
}

// stored counts the entries whose names begin with one of some letters.
func (w *world) stored(kinds string) (count int) {
	for _, kind := range kinds {
		found, _, err := w.Nodes()[w.follower("a")].Store.List(w.t.Context(), data, string(kind), "", 1000)
		if err != nil {
			w.t.Fatal(err)
		}
		count += len(found)
	}
	return count
}

// skip moves the clocks of all nodes ahead, and lets them notice.
func (w *world) skip(d time.Duration) {
	for _, n := range w.Nodes() {
		n.Skew.Add(int64(d))
	}
	pass(11 * time.Second)
}

// delayCalls makes each call of a node take a time, and so its commits.
func (w *world) delayCalls(name string, d time.Duration) {
	delay := func(int) { pass(d) }
	w.Nodes()[name].Transfer.Store(&delay)
}

func (w *world) changeData(change func(*fsm.Keyspace)) {
	k, _ := w.State().DurableData(group)
	changed := *k
	change(&changed)
	w.Must(fsm.PutKeyspace{Keyspace: changed})
}

// holdRuns keeps some turns in the program until release is called.
func (w *world) holdRuns(holds func(turn) bool) (release func()) {
	released := make(chan struct{})
	w.beforeRuns(func(ctx context.Context, t turn) error {
		if !holds(t) {
			return nil
		}
		select {
		case <-released:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	return func() { close(released) }
}

func isPost(t turn) bool { return t.Method == "POST" }

// send returns the body of a request whose turn sends texts to a key.
func send(to string, texts ...string) string {
	var list []string
	for _, text := range texts {
		list = append(list, fmt.Sprintf(`{"to": %q, "body": %q}`, to, text))
	}
	return `{"send": [` + strings.Join(list, ",") + `]}`
}

func numbers(n int) (texts []string) {
	for k := range n {
		texts = append(texts, fmt.Sprint(k))
	}
	return texts
}
