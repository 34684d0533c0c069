//go:build linux

package e2e_test

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/async"
)

const (
	largeValueBytes = 20 << 10
	valueWriters    = 4
	// valueWriteDeadline bounds a write with all its repeats.
	valueWriteDeadline = 3 * time.Minute
)

// largeValue is the random text that a key has in one version.
func largeValue(key int, version int64) string {
	random := make([]byte, base64.RawStdEncoding.DecodedLen(largeValueBytes))
	_, _ = rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, key, version))).Read(random)
	return base64.RawStdEncoding.EncodeToString(random)
}

// valueLine is a key in the files of `durable import` and `durable export`.
type valueLine struct {
	Key    string `json:"key"`
	Values struct {
		Version int64  `json:"version"`
		Data    string `json:"data"`
	} `json:"values"`
}

// valueLedger knows the version of each key of testdata/largevalues.py, and so each byte. Keys are numbers.
type valueLedger struct {
	t *testing.T
	// acknowledged and sent are each key's newest versions. They differ while a write is under way.
	acknowledged, sent []atomic.Int64
	writes             [valueWriters]atomic.Int64
	repeats            atomic.Int64
}

func newValueLedger(t *testing.T, mib int) *valueLedger {
	keys := mib << 20 / largeValueBytes
	return &valueLedger{t: t, acknowledged: make([]atomic.Int64, keys), sent: make([]atomic.Int64, keys)}
}

// writeImport writes a file with version 0 of every key.
func (l *valueLedger) writeImport(w io.Writer) error {
	for key := range l.sent {
		if _, err := fmt.Fprintf(w, `{"key":"%d","values":{"version":0,"data":"%s"}}`+"\n", key, largeValue(key, 0)); err != nil {
			return err
		}
	}
	return nil
}

// startWriters replaces the values of random keys through the proxies of some nodes. Each writer has its own keys.
func (l *valueLedger) startWriters(nodes []*node) (stop func()) {
	nodes = slices.Clone(nodes)
	ctx, cancel := context.WithCancel(l.t.Context())
	var writers sync.WaitGroup
	for writer := range valueWriters {
		writers.Go(func() {
			for async.Sleep(ctx, 50*time.Millisecond) {
				key := rand.N(len(l.sent)/valueWriters)*valueWriters + writer
				if err := l.write(nodes, key); err != nil {
					l.t.Errorf("%s: key %d: %v", time.Now().Format(time.TimeOnly), key, err)
					return
				}
				l.writes[writer].Add(1)
			}
		})
	}

	stop = func() {
		cancel()
		writers.Wait()
	}
	l.t.Cleanup(stop)
	return stop
}

// errRepeatable marks the failures of a request that a lost or busy node explains.
var errRepeatable = errors.New("no result")

// write gives a key its next version. It repeats the request until that is acknowledged, or the test ends.
func (l *valueLedger) write(nodes []*node, key int) error {
	ctx, cancel := context.WithTimeout(l.t.Context(), valueWriteDeadline)
	defer cancel()

	version := l.sent[key].Add(1)
	for {
		err := takeValueTurn(ctx, nodes[rand.N(len(nodes))], http.MethodPost, key, version-1)
		switch {
		case err == nil:
			l.acknowledged[key].Store(version)
			return nil
		case l.t.Context().Err() != nil:
			return nil
		case !errors.Is(err, errRepeatable) || !async.Sleep(ctx, 50*time.Millisecond):
			return err
		}
		l.repeats.Add(1)
	}
}

// takeValueTurn expects the program to get a version of a key's value. A POST replaces it with the next.
func takeValueTurn(ctx context.Context, n *node, method string, key int, version int64) error {
	req, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("http://%s/%d", n.traffic(), key), nil)
	if err != nil {
		return err
	}
	req.Close = true
	if method == http.MethodPost {
		body := strconv.Quote(largeValue(key, version+1))
		req.Body, req.ContentLength = io.NopCloser(strings.NewReader(body)), int64(len(body))
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Idempotency-Key", fmt.Sprint(key, "-", version))
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return fmt.Errorf("%w: %w", errRepeatable, err)
	}
	got, err := readAll(resp.Body, nil)
	if err != nil || slices.Contains([]int{http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout}, resp.StatusCode) {
		return fmt.Errorf("%w: %s at %s: %s (%v)", errRepeatable, resp.Status, n.name, got, err)
	}

	if want := fmt.Sprintf("%d %x", version, sha256.Sum256([]byte(largeValue(key, version)))); string(got) != want {
		return fmt.Errorf("%s at %s: got %s, want %s", resp.Status, n.name, got, want)
	}
	return nil
}

// awaitWrites waits until each writer has had some more writes acknowledged.
func (l *valueLedger) awaitWrites() {
	l.t.Helper()
	for writer := range l.writes {
		want := l.writes[writer].Load() + 5
		eventually(l.t, 2*valueWriteDeadline, "acknowledged writes", func() error {
			if l.t.Failed() {
				l.t.FailNow()
			}
			if got := l.writes[writer].Load(); got < want {
				return fmt.Errorf("writer %d has %d of %d", writer, got, want)
			}
			return nil
		})
	}
}

func loadVersions(counters []atomic.Int64) []int64 {
	versions := make([]int64, len(counters))
	for key := range counters {
		versions[key] = counters[key].Load()
	}
	return versions
}

// readExport compares each value of an export with its version's, and returns the versions. Every key must be there once.
func (l *valueLedger) readExport(r io.Reader) ([]int64, error) {
	const missing = -1
	versions := slices.Repeat([]int64{missing}, len(l.sent))
	for lines := json.NewDecoder(r); lines.More(); {
		var line valueLine
		if err := lines.Decode(&line); err != nil {
			return nil, err
		}
		if line.Key == "" { // the marks of the beginning and the end
			continue
		}

		key, err := strconv.Atoi(line.Key)
		if err != nil || key >= len(versions) || versions[key] != missing {
			return nil, fmt.Errorf("key %q is unknown or repeated", line.Key)
		}
		if line.Values.Data != largeValue(key, line.Values.Version) {
			return nil, fmt.Errorf("key %d has a wrong value of %d bytes in version %d", key, len(line.Values.Data), line.Values.Version)
		}
		versions[key] = line.Values.Version
	}

	if key := slices.Index(versions, missing); key >= 0 {
		return nil, fmt.Errorf("key %d is missing", key)
	}
	return versions, nil
}

// checkVersions returns an error unless each key's version is within its bounds.
func checkVersions(versions, oldest, newest []int64) error {
	for key, version := range versions {
		if version < oldest[key] || version > newest[key] {
			return fmt.Errorf("key %d has version %d, want %d to %d", key, version, oldest[key], newest[key])
		}
	}
	return nil
}
