//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// TestJobs computes over keys while a node that has a third of them is killed, and comes back: by the nodes, and by instances of
// the example application. Each key counts once.
func TestJobs(t *testing.T) {
	inCI(t)
	dir, err := os.MkdirTemp("", "paceline-jobs-") // the instances' user must get in
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	must(t, os.Chmod(dir, 0o755))
	must(t, harness.Build(dir+"/", "examples/wordcount"))
	f := running(t, 3, "--allow", dir+"/")
	tmpl := sample()
	tmpl.Name, tmpl.Command, tmpl.Stop = "words", filepath.Join(dir, "wordcount"), nil
	define(t, f, tmpl, fsm.Group{Name: "words", Template: "words", MinSize: 3, MaxSize: 3})
	f.keyspace(fsm.Keyspace{Name: "texts", Shards: 64})
	f.converged("words")
	for n := range 300 {
		_, err := f.any().PutKey(t.Context(), "texts", fmt.Sprint("k", n), fmt.Appendf(nil, `{"n": 0.1, "by": "%c"}`, 'a'+n%2), 0)
		must(t, err)
	}
	jobs := []struct {
		job  client.Job
		want any
	}{
		{client.Job{Map: client.JobMap{Value: "/n", By: "/by"}, Reduce: "sum"}, map[string]any{"a": 15.0, "b": 15.0}},
		{client.Job{Map: client.JobMap{Group: "words", Path: "/words"}, Reduce: "sum"}, map[string]any{`{"n"`: 300.0, "0.1": 300.0, `"by"`: 300.0, `"a"}`: 150.0, `"b"}`: 150.0}},
	}
	c := f.client(f.nodes[0])
	compute := func() (err error) {
		for _, j := range jobs {
			r, failed := c.RunJob(t.Context(), "texts", j.job, nil)
			if failed == nil && !reflect.DeepEqual(r.Result, j.want) {
				failed = fmt.Errorf("%+v; want %v", r, j.want)
			}
			err = errors.Join(err, failed)
		}
		return err
	}
	must(t, compute())
	stop := make(chan struct{})
	var wg sync.WaitGroup
	var failed error
	wg.Go(func() {
		for failed == nil {
			select {
			case <-stop:
				return
			default:
				failed = compute()
			}
		}
	})
	f.nodes[2].kill()
	must(t, compute())
	f.nodes[2].start()
	f.settled("texts", 3)
	close(stop)
	wg.Wait()
	must(t, failed)
}
