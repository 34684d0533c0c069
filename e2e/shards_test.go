//go:build linux

package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// TestShardedApplication writes to the example application while its instances come, go, are
// killed and are frozen for longer than they may be, and while it is pinned and resharded. No acknowledged write is lost.
func TestShardedApplication(t *testing.T) {
	full(t)
	dir, err := os.MkdirTemp("", "paceline-shards-") // the instances' user must get in
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	data := filepath.Join(dir, "data")
	must(t, errors.Join(os.Chmod(dir, 0o755), os.Mkdir(data, 0o777), os.Chmod(data, 0o777)))
	must(t, harness.Build(dir+"/", "examples/shardstore"))
	f := running(t, 3, "--allow", dir+"/")
	tmpl := sample()
	tmpl.Name, tmpl.Command, tmpl.Environment = "store", filepath.Join(dir, "shardstore"), map[string]string{"DATA": data}
	// An instance that is frozen while it holds a shard's file lock blocks that shard until it is killed.
	tmpl.HealthCheck.Timeout = fsm.Duration(time.Second)
	tmpl.Stop = &fsm.Stop{Drain: fsm.Duration(time.Second), Timeout: fsm.Duration(5 * time.Second)}
	define(t, f, tmpl, fsm.Group{Name: "store", Template: "store", MinSize: 2, MaxSize: 6, Service: &fsm.Service{}})
	_, err = f.any().PutKeyspace(t.Context(), fsm.Keyspace{Name: "orders", Owners: "store", Shards: 64, ReleaseTimeout: fsm.Duration(3 * time.Second)})
	must(t, err)
	f.placed("orders")

	writers, finish := writeKeys(t, func(n int) string {
		return fmt.Sprintf("http://%s/keys/writer-%d", f.nodes[n%3].traffic(), n)
	})
	defer finish()
	f.written(writers)
	f.cli("group", "scale", "store", "4", "--wait")
	f.placed("orders")
	f.written(writers)
	f.moveByPin("orders", "writer-0")
	f.written(writers)
	for _, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		victim := f.active("store")[0].PID
		if victim == 0 { // the signal would go to the test itself
			t.Fatal("the oldest instance has no process")
		}
		must(t, syscall.Kill(victim, sig))
		f.placed("orders")
		f.written(writers)
		_ = syscall.Kill(victim, syscall.SIGCONT) // it carries out what it was asked before, if it still is there
		f.converged("store")
		f.written(writers)
	}
	f.cli("keyspace", "reshard", "orders", "--shards", "20")
	eventually(t, settleDeadline, "the new layout", func() error {
		st, err := f.any().KeyspaceStatus(t.Context(), "orders")
		if err == nil && (st.Shards != 20 || st.Owned != 20) {
			err = fmt.Errorf("%+v", st)
		}
		return err
	})
	f.written(writers)
	f.cli("group", "scale", "store", "2", "--wait")
	f.placed("orders")
	f.written(writers)
}

// moveByPin pins the shard of a key to the oldest healthy instance that does not own it, and waits for the handover.
func (f *fleet) moveByPin(keyspace, key string) {
	f.t.Helper()
	eventually(f.t, settleDeadline, "the handover of a pinned shard", func() error { // an instance may fail a check meanwhile
		before, err := f.any().LookupKey(f.t.Context(), keyspace, key)
		if err != nil {
			return err
		}
		others := slices.DeleteFunc(f.active("store"), func(i fsm.Instance) bool { return i.ID == before.Owner || i.Health != fsm.Healthy })
		if len(others) == 0 {
			return errors.New("no other instance is healthy")
		}

		id := others[0].ID
		out, code := paceline(f.t.Context(), "--endpoint", f.nodes[0].api(), "shard", "pin", keyspace, strconv.Itoa(before.Shard), id, "--wait", "-o", "yaml")
		if code != 0 || !strings.Contains(out, "owner: "+id) {
			return fmt.Errorf("exit status %d: %s", code, out)
		}
		return nil
	})
}

// placed waits until every shard has its owner, and none is about to move.
func (f *fleet) placed(keyspace string) {
	f.t.Helper()
	eventually(f.t, settleDeadline, "shards where they should be", func() error {
		st, err := f.any().KeyspaceStatus(f.t.Context(), keyspace)
		if err == nil && st.Owned != st.Shards {
			err = fmt.Errorf("%+v", st)
		}
		return err
	})
}

// keyWriter writes the numbers from 1 on to a key of its own, and reads before each write what
// is there. A write without an answer may happen at any later time.
type keyWriter struct {
	url string

	mu           sync.Mutex
	acknowledged int
	unanswered   map[int]bool
	lost         string
}

// parallelIfPaced lets a test with key writers run beside others in the short form. In the long
// form the writers never pause, and their nodes would starve the instances of other tests.
func parallelIfPaced(t *testing.T) {
	if !isFull() {
		t.Parallel()
	}
}

// writeKeys has writers write to their URLs until finish is called, which fails the test if one of them has lost anything.
func writeKeys(t *testing.T, url func(n int) string) (writers []keyWriter, finish func()) {
	ctx, cancel := context.WithCancel(t.Context())
	writers = make([]keyWriter, 8)
	var wg sync.WaitGroup
	for n := range writers {
		writers[n].url = url(n)
		wg.Go(func() { writers[n].run(ctx) })
	}
	return writers, func() {
		t.Helper()
		cancel()
		wg.Wait()
		for n := range writers {
			eventually(t, settleDeadline, "an answer", func() error { return writers[n].look(t.Context()) })
			if _, lost := writers[n].state(); lost != "" {
				t.Errorf("%s: %s", writers[n].url, lost)
			}
		}
	}
}

func (w *keyWriter) run(ctx context.Context) {
	w.unanswered = map[int]bool{}
	for n := 1; ctx.Err() == nil; n++ {
		err := w.look(ctx)
		if err == nil {
			_, err = w.send(ctx, http.MethodPut, strconv.Itoa(n))
			w.unanswered[n] = err != nil
		}
		if err != nil {
			time.Sleep(pollPause) //archtest:ok the load's own rhythm
			continue
		}
		w.mu.Lock()
		w.acknowledged = n
		w.mu.Unlock()
		if !isFull() {
			time.Sleep(pollPause) //archtest:ok the load's own rhythm
		}
	}
}

// look reads the value, and notes when it is older than the last one that was acknowledged.
func (w *keyWriter) look(ctx context.Context) error {
	value, err := w.send(ctx, http.MethodGet, "")
	if err != nil {
		return err
	}
	have, _ := strconv.Atoi(value) // 0 for none
	w.mu.Lock()
	defer w.mu.Unlock()
	if have < w.acknowledged && !w.unanswered[have] && w.lost == "" {
		w.lost = fmt.Sprintf("it has %q after %d was acknowledged", value, w.acknowledged)
	}
	return nil
}

// state returns how far the writer has come, and what it has lost.
func (w *keyWriter) state() (acknowledged int, lost string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.acknowledged, w.lost
}

func (w *keyWriter) send(ctx context.Context, method, value string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, w.url, strings.NewReader(value))
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close() //nolint:errcheck // it is read to its end
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode == http.StatusNotFound && method == http.MethodGet {
		return "", err // nothing has been written
	}
	if err == nil && resp.StatusCode >= 300 {
		err = fmt.Errorf("%s: %s", resp.Status, body)
	}
	return string(body), err
}

// written waits until every writer has written some more.
func (f *fleet) written(writers []keyWriter) {
	f.t.Helper()
	for n := range writers {
		w := &writers[n]
		before, _ := w.state()
		eventually(f.t, settleDeadline, "more writes to "+w.url, func() error {
			if have, lost := w.state(); have < before+5 && lost == "" {
				return fmt.Errorf("%d since %d", have, before)
			}
			return nil
		})
	}
}
