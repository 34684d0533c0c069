package job_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/job"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

const shards = 16

// slow is a node whose calls take a moment, so that things can happen meanwhile.
type slow struct{ *storetest.Node }

func (s slow) Call(ctx context.Context, node, method string, req []byte) ([]byte, error) {
	time.Sleep(3 * time.Millisecond) //archtest:ok virtual time
	out, err := s.Node.Call(ctx, node, method, req)
	time.Sleep(3 * time.Millisecond) //archtest:ok virtual time
	return out, err
}

// jobsOn returns the jobs of a node, which must have some to do its part of others.
func jobsOn(n *storetest.Node, instances http.RoundTripper) *job.Jobs {
	return job.New(job.Config{Node: "n", Cluster: slow{n}, Store: n.Store, Transport: instances})
}

// newWorld returns three nodes with so many orders, and the jobs of the first.
func newWorld(t *testing.T, orders int, instances http.RoundTripper) (*storetest.World, *job.Jobs) {
	w := storetest.New(t, nil, "n1", "n2", "n3")
	w.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "orders", Shards: shards}})
	for i := range orders {
		value := fmt.Sprintf(`{"total":%d.1,"country":"%c"}`, i, 'a'+i%3)
		if _, err := w.Nodes()["n1"].Store.Put(t.Context(), "orders", fmt.Sprint("order/", i), []byte(value), 0, nil); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := w.Nodes()["n1"].Store.Put(t.Context(), "orders", "other", []byte("x"), 0, nil); err != nil {
		t.Fatal(err)
	}
	var first *job.Jobs
	for name, n := range w.Nodes() {
		if j := jobsOn(n, instances); name == "n1" {
			first = j
		} else {
			j.AnswerSoon()
		}
	}
	return w, first
}

func quiet(job.Progress) {}

// TestEachShardCountsOnce runs jobs while shards move, and while nodes die that lead some.
func TestEachShardCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, jobs := newWorld(t, 300, nil)
		defer w.Close()
		var stop atomic.Bool
		var runs, retried atomic.Int64
		var wg sync.WaitGroup
		compute := func() {
			for !stop.Load() {
				r, err := jobs.Run(t.Context(), "orders", job.Spec{Prefix: "order/", Value: "/total", By: "/country", Reduce: "sum"}, quiet)
				want := map[string]any{"a": 14860.0, "b": 14960.0, "c": 15060.0}
				if err != nil || !reflect.DeepEqual(r.Value, want) || r.Keys != 300 || r.Tasks != shards {
					t.Errorf("%+v, %v; want %v", r, err, want)
					return
				}
				runs.Add(1)
				retried.Add(int64(r.Retried))
			}
		}
		for range 4 {
			wg.Go(compute)
			time.Sleep(3 * time.Millisecond) //archtest:ok virtual time
		}
		change := func(what, node string, do func()) {
			do()
			w.Until(what, func() bool {
				s := w.State()
				return !slices.ContainsFunc(s.ReplicasOf("orders"), func(r fsm.Replicas) bool {
					return len(r.InSync) < 3 || s.NodeWith(r.Leader) != r.Target[0]
				}) && slices.ContainsFunc(s.ReplicasOf("orders"), func(r fsm.Replicas) bool { return s.NodeWith(r.Leader) == node })
			})
		}
		change("n4 leads", "n4", func() { jobsOn(w.Start("n4", &storetest.Disk{}), nil) })
		for _, name := range []string{"n2", "n3", "n4"} {
			change(name+" is back", name, func() { jobsOn(w.Start(name, w.Kill(name)), nil) })
		}
		stop.Store(true)
		wg.Wait()
		t.Logf("%d jobs, %d shards asked for again", runs.Load(), retried.Load())
	})
}

func TestAnInvalidValueFailsTheJobOnAnyNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWorld(t, 3, nil)
		defer w.Close()
		for name, n := range w.Nodes() {
			spec := job.Spec{Value: "/total", Reduce: "sum"}
			_, err := jobsOn(n, nil).Run(t.Context(), "orders", spec, quiet)
			if e, ok := errors.AsType[*fsm.Error](err); !ok || e.Message != `key "other": it is not JSON` || !strings.Contains(e.Hint, "--skip-invalid") {
				t.Errorf("on %s: %#v", name, err)
			}

			spec.SkipInvalid = true
			if r, err := jobsOn(n, nil).Run(t.Context(), "orders", spec, quiet); err != nil || r.Value != 3.3 || r.Skipped != 1 {
				t.Errorf("on %s, with skipInvalid: %+v, %v", name, r, err)
			}
		}
	})
}

// losing is a node that gets no answer from n2: that dies when it has computed.
type losing struct {
	slow
	dies *sync.Once
}

func (l losing) Call(ctx context.Context, node, method string, req []byte) (out []byte, err error) {
	if out, err = l.slow.Call(ctx, node, method, req); node == "n2" {
		l.dies.Do(func() { l.Kill("n2") })
		return nil, store.ErrNoAnswer
	}
	return out, err
}

// TestALostAnswerCountsOnce kills a node that leads some shards after it has read them, and before it answers.
func TestALostAnswerCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWorld(t, 300, nil)
		defer w.Close()
		n := w.Nodes()["n1"]
		jobs := job.New(job.Config{Node: "n1", Cluster: losing{slow{n}, new(sync.Once)}, Store: n.Store})
		r, err := jobs.Run(t.Context(), "orders", job.Spec{Prefix: "order/", Reduce: "count"}, quiet)
		if err != nil || r.Value != 300 || r.Retried == 0 || w.Nodes()["n2"] != nil {
			t.Errorf("%+v, %v; want 300, and n2 dead", r, err)
		}
	})
}

// instances answers for those of a group, each by what its address says.
type instances struct{ under atomic.Int64 }

func (i *instances) RoundTrip(req *http.Request) (*http.Response, error) {
	i.under.Add(1)
	defer i.under.Add(-1)
	answer := func(status int, text string) (*http.Response, error) {
		return &http.Response{StatusCode: status, Status: fmt.Sprint(status), Body: io.NopCloser(strings.NewReader(text))}, nil
	}
	time.Sleep(20 * time.Millisecond) //archtest:ok virtual time
	switch req.URL.Hostname() {
	case "hangs":
		<-req.Context().Done()
		return nil, req.Context().Err()
	case "fails":
		return answer(500, "no idea")
	case "garbage":
		return answer(200, "<html>")
	case "refuses":
		return nil, errors.New("connection refused")
	}
	keys := []string{}
	for lines := json.NewDecoder(req.Body); ; {
		var line struct{ Key, Value string }
		if err := lines.Decode(&line); err == io.EOF {
			break
		} else if err != nil || line.Value == "" {
			return answer(400, "bad line")
		}
		keys = append(keys, line.Key)
	}
	if req.URL.Path == "/count" {
		return answer(200, fmt.Sprintf(`{"keys":%d,"tasks":1}`, len(keys)))
	}
	raw, _ := json.Marshal(keys)
	return answer(200, string(raw))
}

// group makes a group whose instances have these addresses.
func group(w *storetest.World, hosts ...string) {
	w.Node(fsm.Node{Name: "apps"})
	w.Group("workers", nil)
	for _, host := range hosts {
		w.Run("workers", "01-"+host, "apps", host+":80", fsm.Healthy)
	}
}

// TestInstancesCompute has instances that do not all do what they should. Each key counts once all the same.
func TestInstancesCompute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := &instances{}
		w, jobs := newWorld(t, 100, i)
		defer w.Close()
		group(w, "good", "hangs", "fails", "garbage", "refuses", "fine")
		r, err := jobs.Run(t.Context(), "orders", job.Spec{Prefix: "order/", Group: "workers", Path: "/count", Reduce: "sum"}, quiet)
		if want := map[string]any{"keys": 100.0, "tasks": float64(shards)}; err != nil || !reflect.DeepEqual(r.Value, want) || r.Tasks != shards || r.Retried == 0 {
			t.Errorf("%+v, %v; want %v", r, err, want)
		}
		r, err = jobs.Run(t.Context(), "orders", job.Spec{Prefix: "order/", Group: "workers", Path: "/keys", Reduce: "collect", Parallel: 2}, quiet)
		if err != nil {
			t.Fatal(err)
		}
		keys := map[string]bool{}
		for _, raw := range r.Value.([]json.RawMessage) {
			keys[string(raw)] = true
		}
		if len(keys) != 100 || len(r.Value.([]json.RawMessage)) != 100 {
			t.Errorf("%d keys, %d of them different; want 100", len(r.Value.([]json.RawMessage)), len(keys))
		}
	})
}

// TestTasksHaveALimit has values in one shard that are too many for one task.
func TestTasksHaveALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, jobs := newWorld(t, 0, &instances{})
		defer w.Close()
		group(w, "good")
		for i := range 8 {
			if _, err := w.Nodes()["n1"].Store.Put(t.Context(), "orders", fmt.Sprint("{big}", i), []byte(strings.Repeat("x", 400_000)), 0, nil); err != nil {
				t.Fatal(err)
			}
		}
		r, err := jobs.Run(t.Context(), "orders", job.Spec{Prefix: "{big}", Group: "workers", Path: "/count", Reduce: "max"}, quiet)
		if want := map[string]any{"keys": 2.0, "tasks": 1.0}; err != nil || !reflect.DeepEqual(r.Value, want) || r.Tasks != 4 {
			t.Errorf("%+v, %v; want %v of 4 tasks", r, err, want)
		}
	})
}

// TestNothingIsLeftOver ends a job while an instance has a task. The bubble fails if a goroutine outlives it.
func TestNothingIsLeftOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		i := &instances{}
		w, jobs := newWorld(t, 100, i)
		defer w.Close()
		group(w, "hangs")
		ctx, cancel := context.WithCancel(t.Context())
		told := 0
		_, err := jobs.Run(ctx, "orders", job.Spec{Group: "workers", Path: "/", Reduce: "sum"}, func(job.Progress) {
			if told++; told == 3 {
				if i.under.Load() == 0 {
					t.Error("no instance has a task")
				}
				cancel()
			}
		})
		if synctest.Wait(); !errors.Is(err, context.Canceled) || i.under.Load() != 0 {
			t.Errorf("%v; %d tasks go on", err, i.under.Load())
		}
	})
}

func TestLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, jobs := newWorld(t, 100, &instances{})
		defer w.Close()
		group(w, "hangs")
		w.Group("empty", nil)
		w.Group("broken", nil)
		w.Run("broken", "01-broken", "apps", "fails:80", fsm.Healthy)
		fails := func(name string, kind fsm.Kind, says string, s job.Spec) {
			t.Helper()
			if _, err := jobs.Run(t.Context(), name, s, quiet); fsm.KindOf(err) != kind || !strings.Contains(err.Error(), says) {
				t.Errorf("%s, %+v: %v; want %s with %q", name, s, err, kind, says)
			}
		}
		fails("none", fsm.NotFound, "none", job.Spec{Reduce: "count"})
		fails("orders", fsm.NotFound, "nobody", job.Spec{Group: "nobody", Path: "/", Reduce: "sum"})
		fails("orders", fsm.Conflict, "no healthy instance", job.Spec{Group: "empty", Path: "/", Reduce: "sum"})
		fails("orders", fsm.Conflict, "no idea", job.Spec{Group: "broken", Path: "/", Reduce: "sum"})
		fails("orders", fsm.TooLarge, "did not finish within 5s", job.Spec{Group: "workers", Path: "/", Reduce: "sum", Timeout: 5 * time.Second})

		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		for range 4 {
			go func() {
				_, err := jobs.Run(ctx, "orders", job.Spec{Group: "workers", Path: "/", Reduce: "sum"}, quiet)
				done <- err
			}()
		}
		synctest.Wait()
		fails("orders", fsm.Exhausted, "limit of 4 concurrent jobs", job.Spec{Reduce: "count"})
		cancel()
		for range 4 {
			<-done
		}
		w.Kill("n2")
		w.Kill("n3") // writes need two, but what is committed can be read
		if r, err := jobs.Run(t.Context(), "orders", job.Spec{Reduce: "count"}, quiet); err != nil || r.Value != 101 {
			t.Errorf("%+v, %v; want 101", r, err)
		}
	})
}
