//go:build linux

package e2e_test

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

var backupKeys = flag.String("backup-keys", "100000,1000000", "the numbers of keys for TestMeasureBackup")

// maxBackupMiB is how much more live heap a node may have during a backup or a restore than with the keys alone.
const maxBackupMiB = 100

func redisFleet(t *testing.T, nodes int, flags ...string) *fleet {
	f := newFleet(t, nodes, append(flags, "--profile", "wan")...)
	for _, n := range f.nodes {
		n.flags = []string{"--redis-addr", n.ip + ":7705"}
	}

	f.startAll()
	f.whole()
	return f
}

// setKeys writes keys to the keyspace "default".
func (f *fleet) setKeys(count, valueBytes int) {
	conn, err := net.Dial("tcp", f.nodes[0].ip+":7705")
	must(f.t, err)
	defer conn.Close() //nolint:errcheck // every reply was read

	replies, value := bufio.NewReader(conn), strings.Repeat("v", valueBytes)
	for first := 0; first < count; first += 1000 {
		var batch bytes.Buffer
		size := min(1000, count-first)
		for n := range size {
			fmt.Fprintf(&batch, "*3\r\n$3\r\nSET\r\n$11\r\nkey%08d\r\n$%d\r\n%s\r\n", first+n, len(value), value)
		}
		_, err := conn.Write(batch.Bytes())
		must(f.t, err)

		for range size {
			if line, err := replies.ReadString('\n'); line != "+OK\r\n" {
				f.t.Fatalf("SET: %q, %v", line, err)
			}
		}
	}
}

func (f *fleet) countKeys() (keys int) {
	must(f.t, f.any().ExportKeys(f.t.Context(), "default", "", func(client.ExportedKey) error {
		keys++
		return nil
	}))
	return keys
}

// TestRestoreThatFailsLosesNothing restores keys that do not fit beside the live ones, and then kills the node in the middle of a restore.
func TestRestoreThatFailsLosesNothing(t *testing.T) {
	t.Parallel()
	full(t)
	f := redisFleet(t, 1, "--store-memory", "8")
	f.keyspace(fsm.Keyspace{Name: "default", Shards: 1024})
	f.setKeys(5000, 1000)

	d := newDrill(f)
	d.run(f, nil, 0, "cluster recovery-key recovery.key")
	d.run(f, nil, 0, "backup save backup")
	d.run(f, nil, 0, "kv put default/newer v")
	expectLiveKeys := func() {
		t.Helper()
		if keys := f.countKeys(); keys != 5001 {
			t.Fatalf("%d keys are left", keys)
		}
	}

	const line = restoreLine + "backup --replace keyspace/default"
	d.run(f, nil, 1, line, "MiB for keys and values are free", "live data is unchanged")
	expectLiveKeys()

	n := f.nodes[0]
	restart := func() {
		n.start()
		f.whole()
	}
	n.term()
	n.flags = append(n.flags, "--store-memory", "64")
	restart()

	// The node cannot report the first progress of the keyspace before it has staged it.
	file, err := os.ReadFile(d.file)
	must(t, err)
	key, err := os.ReadFile(d.key)
	must(t, err)
	o := client.RestoreOptions{RecoveryKey: strings.TrimSpace(string(key)), Replace: []string{"keyspace/default"}}
	_, err = n.cli().RestoreBackup(t.Context(), bytes.NewReader(file), o, func(p client.BackupProgress) {
		if p.Step == "restoring keyspace/default" && n.runs() {
			n.kill()
		}
	})
	restart()

	// On a busy machine the node may have committed before it was killed.
	if keys := f.countKeys(); keys != 5000 {
		if err == nil {
			t.Fatal("the restore has reported success")
		}
		expectLiveKeys()
		d.run(f, nil, 0, "api GET /v1/status", "restore_unfinished")
		d.run(f, nil, 0, line)
	}

	if keys, names := f.countKeys(), d.run(f, nil, 0, "keyspace list -o name"); keys != 5000 || string(names) != "default\n" {
		t.Fatalf("after the restore there are %d keys, and the keyspaces %q", keys, names)
	}
}

// TestMeasureBackup prints how long a backup and its restore onto new nodes take, with three replicas on disk, and
// checks their memory.
func TestMeasureBackup(t *testing.T) {
	full(t)
	var first [2]time.Duration

	for text := range strings.SplitSeq(*backupKeys, ",") {
		keys, err := strconv.Atoi(text)
		must(t, err)

		t.Run(text, func(t *testing.T) {
			took := measureBackup(t, keys)
			first = cmp.Or(first, took)
			t.Logf("%.1f and %.1f times the first size", took[0].Seconds()/first[0].Seconds(), took[1].Seconds()/first[1].Seconds())
		})
	}
}

func measureBackup(t *testing.T, keys int) (took [2]time.Duration) {
	old := redisFleet(t, 3)
	old.keyspace(fsm.Keyspace{Name: "default", Shards: 1024})
	old.setKeys(keys, 100)

	d := newDrill(old)
	d.run(old, nil, 0, "cluster recovery-key recovery.key")
	old.countKeys() // after which the collector has seen all keys
	base := old.peakMemory(t, func() {})

	measure := func(f *fleet, line string) time.Duration {
		began := time.Now()
		peak := f.peakMemory(t, func() { d.run(f, nil, 0, line) })
		took := time.Since(began)

		t.Logf("%.14s: %s; live heap %+.0f MiB and RSS %+.0f MiB, against %.0f and %.0f MiB with the keys alone",
			line, took.Round(10*time.Millisecond), peak.heap-base.heap, peak.resident-base.resident, base.heap, base.resident)
		if peak.heap-base.heap > maxBackupMiB {
			t.Errorf("%s takes more than %d MiB", line, maxBackupMiB)
		}
		return took
	}

	took[0] = measure(old, "backup save    backup")
	old.killAll()

	f := redisFleet(t, 3)
	took[1] = measure(f, restoreLine+"backup")
	if restored := f.countKeys(); restored != keys {
		t.Errorf("%d keys were restored", restored)
	}
	return took
}

// memoryMiB is the most that any node had. heap is what was live at a collection.
type memoryMiB struct{ heap, resident float64 }

func (f *fleet) peakMemory(t *testing.T, during func()) (peak memoryMiB) {
	sample := func() {
		for _, n := range f.nodes {
			metrics := n.metricsText(t.Context())
			peak.resident = max(peak.resident, gauge(metrics, "process_resident_memory_bytes")/(1<<20))
			peak.heap = max(peak.heap, gauge(metrics, "go_memstats_next_gc_bytes")/(1+gauge(metrics, "go_gc_gogc_percent")/100)/(1<<20))
		}
	}

	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for ctx.Err() == nil {
			sample()
			select {
			case <-ctx.Done():
			case <-time.After(250 * time.Millisecond):
			}
		}
	}()

	during()
	stop()
	<-stopped
	sample()

	if peak.heap == 0 {
		t.Fatal("the nodes report no heap")
	}
	return peak
}

func (n *node) metricsText(ctx context.Context) []byte {
	req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.api()+"/metrics", nil) // the URL is valid
	resp, err := n.http.Do(req)
	if err != nil {
		return nil
	}

	text, err := io.ReadAll(resp.Body)
	if errors.Join(err, resp.Body.Close()) != nil {
		return nil
	}
	return text
}

// gauge returns the value of a metric without labels, or 0.
func gauge(metrics []byte, name string) float64 {
	found := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindSubmatch(metrics)
	if found == nil {
		return 0
	}

	value, _ := strconv.ParseFloat(string(found[1]), 64)
	return value
}
