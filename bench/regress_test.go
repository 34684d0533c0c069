package main

import (
	"context"
	"errors"
	"math"
	"net/http"
	"net/http/httptest"
	"net/http/pprof"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRatioOfPairs(t *testing.T) {
	// The logarithms of the ratios are 0.1, 0.2 and 0.3: their mean has a standard error of 0.1/√3.
	ratio, low, high := ratioOfPairs([]float64{math.Exp(0.1), 50 * math.Exp(0.2), 7 * math.Exp(0.3)}, []float64{1, 50, 7})
	if math.Abs(ratio-1.2214)+math.Abs(low-0.9529)+math.Abs(high-1.5656) > 0.001 {
		t.Errorf("got %.4f, from %.4f to %.4f", ratio, low, high)
	}
}

func TestOnlyARowThatIsWorseBeyondItsSpreadFails(t *testing.T) {
	cpu := key{"write", "CPU", "µs", median}
	for _, c := range []struct {
		name   string
		row    key
		ratios []float64
		want   string
	}{
		{"equal", cpu, []float64{0.99, 1.01, 1.00, 1.00}, "ok"},
		{"2% slower", cpu, []float64{1.02, 1.021, 1.019, 1.02}, "ok"},
		{"10% slower", cpu, []float64{1.08, 1.12, 1.09, 1.11}, "WORSE"},
		{"one disturbed pair", cpu, []float64{1.00, 1.60, 1.01, 0.99}, "unsure"},
		{"8% more memory", idleMemory, []float64{1.08, 1.081, 1.079, 1.08}, "ok"},
		{"12% more memory", idleMemory, []float64{1.12, 1.121, 1.119, 1.12}, "WORSE"},
	} {
		r := newReport()
		for n, ratio := range c.ratios {
			p := newPair(&regressOptions{log: t.Logf}, n, r)
			base := 100 * float64(n+1) // the machine's speed differs between pairs
			values := map[string]float64{ours: base * ratio, baseline: base}
			p.record(c.row, [2]float64{values[p.names[0]], values[p.names[1]]})
		}

		changes := changesOf(r)
		var table strings.Builder
		if err := printChanges(&table, changes); err != nil {
			t.Fatal(err)
		}
		err := regressionsIn(changes)
		if !strings.HasSuffix(table.String(), c.want+"\n") || (err != nil) != (c.want == "WORSE") {
			t.Errorf("%s: want %s, got the error %v and\n%s", c.name, c.want, err, &table)
		}
	}
}

func TestSidesAlternateUntilOneFails(t *testing.T) {
	broken := errors.New("broken")
	order := ""
	named := func(name string) side {
		return side{work: func(turn int) error {
			order += name
			if turn == 3 {
				return broken
			}
			return nil
		}}
	}

	err := alternate(context.Background(), [2]side{named("A"), named("B")}, 0, 10)
	if order != "ABBAABB" || !errors.Is(err, broken) {
		t.Errorf("got the turns %s and the error %v", order, err)
	}
}

func TestParseRegressNamesTheBadFlag(t *testing.T) {
	for args, want := range map[string]string{"-run writes": `no section "writes"`, "-pairs 1": "-pairs must be at least 2"} {
		if _, err := parseRegress(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}

func TestAProfileEndsWhenItIsSaved(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(pprof.Profile))
	defer node.Close()

	file := filepath.Join(t.TempDir(), "write", "n1.pprof")
	save, err := startProfile(node.Listener.Addr().String(), file)
	if err != nil {
		t.Fatal(err)
	}
	if err := save(); err != nil {
		t.Fatal(err)
	}

	const gzipMagic = "\x1f\x8b"
	if profile, err := os.ReadFile(file); err != nil || !strings.HasPrefix(string(profile), gzipMagic) {
		t.Errorf("got %q, %v", profile, err)
	}
}
