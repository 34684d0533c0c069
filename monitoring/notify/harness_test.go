package notify_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/monitoring/notify"
)

// canary is in the host, the password, the path and the query of every URL. No request leaves the process.
const canary = "s3cr3t"

func urlOf(secret string) string {
	return fmt.Sprintf("http://user:%[1]s@%[1]s.invalid/%[2]s/%[1]s?key=%[1]s\n", canary, secret)
}

// plainSecrets stores values as they are.
type plainSecrets struct{}

func (plainSecrets) OpenSecret(_ context.Context, s *fsm.Secret) ([]byte, error) {
	if string(s.Sealed) == "sealed elsewhere" {
		return nil, errors.New("no key")
	}
	return s.Sealed, nil
}

// cluster can be made unable to commit.
type cluster struct {
	*fsmtest.Cluster
	wedged atomic.Bool
}

func newCluster() *cluster {
	c := &cluster{Cluster: fsmtest.New()}
	c.Must(fsm.InitCluster{ID: "01CLUSTER"}, fsm.RaiseLevel{To: fsm.NewestLevel}, fsm.CloseCluster{Key: make([]byte, 32), DataKey: "k"})
	return c
}

func (c *cluster) Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error) {
	if c.wedged.Load() {
		<-ctx.Done()
	}
	return c.Cluster.Propose(ctx, cmd)
}

func (c *cluster) setSecret(name, value string) {
	c.Must(fsm.PutSecret{Secret: name, Key: "k", Sealed: []byte(value)})
}

// request is one that a receiver has got.
type request struct {
	at   time.Duration // since the test began
	body []byte
}

// world is a cluster with a leader's loop, and receivers behind an in-memory network, in virtual time.
type world struct {
	*cluster
	t        *testing.T
	began    time.Time
	loop     *notify.Loop
	registry *prometheus.Registry
	log      bytes.Buffer
	term     uint64
	depose   func()
	network  *http.Transport

	mu        sync.Mutex
	diagnosis notify.Diagnosis
	diagnoses int
	frozen    bool // the diagnosis hangs
	dialError error
	respond   http.HandlerFunc // nil responds 200
	requests  map[string][]request
}

func simulate(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{cluster: newCluster(), t: t, began: time.Now(), registry: prometheus.NewRegistry(), requests: map[string][]request{}}
		metrics, err := notify.NewMetrics(w.registry)
		if err != nil {
			t.Fatal(err)
		}
		w.loop = &notify.Loop{
			Cluster: w.cluster, Diagnose: w.diagnose, Sender: notify.NewSender("n1", plainSecrets{}, w.dial),
			Metrics: metrics, Log: slog.New(slog.NewTextHandler(&w.log, nil)),
		}
		w.network = httptest.NewTestServer(t, w).Client().Transport.(*http.Transport)
		w.elect()
		defer func() {
			w.depose()
			w.expectNoURL()
		}()

		synctest.Wait()
		test(w)
	})
}

func (w *world) dial(ctx context.Context, network, address string) (net.Conn, error) {
	w.mu.Lock()
	err := w.dialError
	w.mu.Unlock()
	if err != nil {
		return nil, err
	}
	return w.network.DialContext(ctx, network, address)
}

func (w *world) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	secret := strings.Split(r.URL.Path, "/")[1]

	w.mu.Lock()
	w.requests[secret] = append(w.requests[secret], request{time.Since(w.began), body})
	respond := w.respond
	w.mu.Unlock()

	if respond != nil {
		respond(rw, r)
	}
}

func (w *world) diagnose(context.Context) notify.Diagnosis {
	for {
		w.mu.Lock()
		w.diagnoses++
		d, frozen := w.diagnosis, w.frozen
		w.mu.Unlock()

		if !frozen {
			return d
		}
		async.Sleep(context.Background(), time.Second) // it ignores its deadline
	}
}

// elect ends the current term, and starts a loop that remembers nothing.
func (w *world) elect() {
	if w.depose != nil {
		w.depose()
	}
	w.term++
	w.SetTerm(w.term)

	ctx, cancel := context.WithCancel(context.Background())
	done, term := make(chan error), w.term
	go func() { done <- w.loop.Run(ctx, term) }()
	w.depose = func() {
		cancel()
		if err := <-done; err != nil {
			w.t.Error(err)
		}
	}
}

func (w *world) set(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

func (w *world) pass(d time.Duration) {
	async.Sleep(w.t.Context(), d)
	synctest.Wait()
}

// add creates a notifier whose secret has its name.
func (w *world) add(n fsm.Notifier) {
	n.URLSecret = n.Name
	for _, secret := range n.Secrets() {
		w.setSecret(secret, urlOf(secret))
	}
	w.Must(fsm.PutNotifier{Notifier: n})
}

func failing(groups ...string) (list []client.StatusProblem) {
	for _, g := range groups {
		list = append(list, client.StatusProblem{Code: "requests_failing", Kind: client.ProblemGroup, Name: g, Message: "requests to " + g + " fail"})
	}
	return list
}

func numbered(prefix string, n int) (names []string) {
	for k := range n {
		names = append(names, fmt.Sprint(prefix, k))
	}
	return names
}

// problems makes these groups, and no others, fail.
func (w *world) problems(groups ...string) {
	w.set(func() { w.diagnosis = notify.Diagnosis{Problems: failing(groups...)} })
}

func (w *world) respondWith(status int) {
	w.set(func() { w.respond = func(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(status) } })
}

func (w *world) received(secret string) []request {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.requests[secret])
}

func (w *world) messages(secret string) (list []client.NotifierMessage) {
	for _, r := range w.received(secret) {
		var m client.NotifierMessage
		if err := json.Unmarshal(r.body, &m); err != nil {
			w.t.Fatal(err)
		}
		list = append(list, m)
	}
	return list
}

// expect compares all messages so far, each as "firing web, resolved db".
func (w *world) expect(secret string, want ...string) {
	w.t.Helper()
	var got []string
	for _, m := range w.messages(secret) {
		var events []string
		for _, e := range m.Events {
			events = append(events, e.Type+" "+e.Name)
		}
		got = append(got, strings.Join(events, ", "))
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("after %s, %s has got %q, want %q", time.Since(w.began), secret, got, want)
	}
}

func (w *world) stateOf(notifier string) *fsm.NotifierState {
	state, _ := w.State().NotifierStates.Get(notifier)
	return state
}

// expectNoURL ends every test.
func (w *world) expectNoURL() {
	families, err := w.registry.Gather()
	if err != nil {
		w.t.Fatal(err)
	}
	places := map[string]string{"the log": w.log.String(), "the metrics": fmt.Sprint(families)}
	for _, set := range w.Changes() {
		for _, c := range set.Changes {
			if state, is := c.New().(*fsm.NotifierState); is && state.Messages.LastError+state.Heartbeats.LastError != "" {
				places["the state"] += state.Messages.LastError + state.Heartbeats.LastError
			}
		}
	}

	for place, text := range places {
		if strings.Contains(text, canary) {
			w.t.Errorf("a part of the URL is in %s: %.300s", place, text)
		}
	}
}
