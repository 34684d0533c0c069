package turns_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// These tests check that all runs of a turn see one state of its key, and one version of its program.

const (
	allItems  = `{"prefix": "items/"}`
	valueN    = `{"names": ["n"]}`
	noEntries = `{"index": "all", "count": true}`
)

// slowly returns a script with reads, whose runs take a second each.
func slowly(reads ...string) string {
	return `{"seconds": 1, "reads": [` + strings.Join(reads, ",") + `]}`
}

// readingRuns returns the runs of a key's turns whose scripts have reads.
func (p *scripted) readingRuns(key string) []scriptedTurn {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.runs), func(t scriptedTurn) bool { return t.Key != key || len(t.script().Reads) == 0 })
}

// stateOf returns all that a run has got of its turn, apart from the results of reads.
func stateOf(t scriptedTurn) string {
	state, _, _ := strings.Cut(string(t.run.JSON), `],"reads":[`)
	return state
}

// keepChanging changes the key a ten times a second, until a result has come. It returns that, and the number of changes.
func (w *world) keepChanging(result <-chan string) (got string, changes int) {
	for changes = range 1000 {
		select {
		case got = <-result:
			return got, changes
		case <-time.After(100 * time.Millisecond):
			w.want(w.post("a", replying(fmt.Sprintf(`{"values": {"n": %d, "items/1": %[1]d, "items/2": %[1]d}, "alarm": 9999}`, changes+2))), "200 ")
		}
	}
	return "no response", changes
}

func TestATurnThatOnlyReadsKeepsItsStateWhileTheKeyChanges(t *testing.T) {
	const page, one = `{"values":{%s},"more":false}`, `"n":1`
	reads := []string{toB, allItems, noEntries, valueN}

	for name, items := range map[string]string{"no folder": "", "a folder": `"items/1":1`, "a value on the disk": `"items/1":"` + largeText + `"`} {
		want := fmt.Sprintf(`[%s,`+page+`,{"count":0},`+page+`]`, seven, items, one)
		for kind, c := range map[string]struct{ method, key, script, want string }{
			"a GET":      {"GET", "a", slowly(reads...), want},
			"a question": {"POST", "order", asking(questionTo("a", slowly(reads...))), `[{"status":200,"body":` + want + `}]`},
		} {
			t.Run(name+"/"+kind, func(t *testing.T) {
				withQuestions(t, func(t *testing.T, w *world, p *scripted) {
					w.post("a", replying(`{"values": {`+strings.TrimSuffix(one+","+items, ",")+`}}`))
					pass(time.Second)
					result := w.begin(c.method, c.key, c.script)
					w.Until("the first run has begun", func() bool { return len(p.readingRuns("a")) > 0 })

					got, changes := w.keepChanging(result)
					w.want(got, "200 "+c.want)
					runs := p.readingRuns("a")
					if len(runs) != len(reads)+1 || changes < 40 {
						t.Errorf("%d reads have taken %d runs, beside %d changes; neither may delay the other", len(reads), len(runs), changes)
					}
					for _, r := range runs {
						w.want(stateOf(r), stateOf(runs[0]))
					}
				})
			})
		}
	}
}

func TestASnapshotKeepsReplacedValuesOnlyUntilItsTurnEnds(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, p *scripted) {
		w.post("a", replying(`{"values": {"items/1": "`+largeText+`"}}`))
		pass(time.Second)
		result := w.begin("GET", "a", `{"seconds": 10, "reads": [`+allItems+`]}`)
		w.Until("the first run has begun", func() bool { return len(p.readingRuns("a")) > 0 })

		w.repair(durablekeys.Repair{Key: "a", Action: durablekeys.Delete})
		w.erase()
		w.want(<-result, `200 [{"values":{"items/1":"`+largeText+`"},"more":false}]`)
		if w.logsHave(largeMark) {
			t.Error("the logs still have the deleted value")
		}
	})
}

// A turn that writes reads its shard, and a GET a snapshot. Without folders, a GET reads the values that it carries.
func TestAllSourcesOfValuesGiveTheSamePages(t *testing.T) {
	withQuestions(t, func(t *testing.T, w *world, _ *scripted) {
		random := rand.New(rand.NewPCG(1, 2))
		names := []string{"a", "a0", "ab", "b", "b.", "b0", "c", "é"}
		values := `"a": 1, "ab": 2, "b.": 3, "b0": 4, "é": 5`
		w.post("flat", replying(`{"values": {`+values+`}}`))
		w.post("deep", replying(`{"values": {`+values+`, "zz/1": 6}}`))

		draw := func() string { return slices.Concat(names, []string{"", "", "", ""})[random.IntN(len(names)+4)] }
		for range 100 {
			query := map[string]any{"prefix": draw(), "after": draw(), "before": names[1+random.IntN(6)], "reverse": random.IntN(2) == 0, "limit": 1 + random.IntN(5)}
			if random.IntN(4) == 0 {
				query = map[string]any{"names": []string{names[random.IntN(len(names))], names[random.IntN(len(names))]}}
			}
			read, _ := json.Marshal(query)

			script := asking(string(read))
			want := w.post("deep", script)
			w.post("deep", replying(`{"values": {"got": null}}`))
			if flat, deep := w.ask("n1", "GET", "flat", script), w.ask("n1", "GET", "deep", script); flat != want || deep != want || want[:3] != "200" {
				t.Fatalf("%s has got %s from the shard, %s from the view, and %s from a snapshot", read, want, flat, deep)
			}
		}
	})
}

// Not even a reply that commits nothing may rest on two states.
func TestATurnThatWritesBeginsAgainIfARepairPrecedesItsRead(t *testing.T) {
	for _, read := range []string{allItems, toB, noEntries} {
		withQuestions(t, func(_ *testing.T, w *world, p *scripted) {
			w.post("a", replying(`{"values": {"requests": 1, "items/1": 1}}`))
			result := w.begin("POST", "a", `{"seconds": 1, "reads": [`+read+`], "reply": {"status": 500}}`)
			w.Until("the first run has begun", func() bool { return len(p.readingRuns("a")) > 0 })
			w.repair(setRequests("a", 5))
			<-result

			var got []string
			for _, r := range p.readingRuns("a") {
				got = append(got, fmt.Sprintf("%s with %d", r.Values["requests"], len(r.Reads)))
			}
			w.want(strings.Join(got, ", "), "1 with 0, 5 with 0, 5 with 1")
		})
	}
}

func TestANewVersionGetsNoResultThatTheOldOneHasAskedFor(t *testing.T) {
	for _, method := range []string{"GET", "POST"} {
		for name, reads := range map[string][]string{"a question": {toB}, "an index": {noEntries}, "a folder": {allItems}, "a folder and a question": {allItems, toB}} {
			t.Run(method+"/"+name, func(t *testing.T) {
				withQuestions(t, func(_ *testing.T, w *world, p *scripted) {
					w.post("a", replying(`{"values": {"items/1": 1}}`))
					result := w.begin(method, "a", `{"seconds": 5, "reads": [`+strings.Join(reads, ",")+`]}`)
					w.Until("the first run has begun", func() bool { return len(p.readingRuns("a")) > 0 })
					w.replaceVersion("i1", "i2", handlesQuestions...)
					w.want((<-result)[:3], "200")

					got, want := "", "i1 with 0;"
					for _, r := range p.readingRuns("a") {
						got += fmt.Sprintf("%s with %d;", *r.run.Instance.Load(), len(r.Reads))
					}
					for results := range len(reads) + 1 {
						want += fmt.Sprintf("i2 with %d;", results)
					}
					w.want(got, want)
				})
			})
		}
	}
}

func TestOverlappingSnapshotsLetAShortDiskBeCompacted(t *testing.T) {
	tier.Require(t, tier.CI)
	withQuestions(t, func(t *testing.T, w *world, _ *scripted) {
		disk := w.restartWithSpace(w.leader("a"))
		w.awaitAllReplicas()
		large := func(n int) string {
			return replying(fmt.Sprintf(`{"values": {"items/1": "%d%s"}}`, n, strings.Repeat("x", 1_000_000)))
		}
		w.post("a", large(0))
		pass(time.Second)

		var results []<-chan string
		read := func() {
			results = append(results, w.begin("GET", "a", `{"seconds": 1, "reads": [`+allItems+`], "reply": {}}`))
			pass(500 * time.Millisecond)
		}
		defer shrinkTo(disk, 230*mib)()
		var largest int64
		for n := range 90 {
			read()
			w.want(w.post("a", large(n)), "200 ")
			largest = max(largest, disk.Size())
		}

		if got := tally(results); got["200"] != len(results) || largest > 75*mib {
			t.Errorf("the log has grown to %d MiB, and the reads have ended with %v", largest/mib, got)
		}
	})
}

func TestATurnBeginsAgainIfAFullDiskDropsItsSnapshot(t *testing.T) {
	withQuestions(t, func(_ *testing.T, w *world, p *scripted) {
		w.post("a", replying(`{"values": {"items/1": "`+largeText+`"}}`))
		pass(time.Second)
		result := w.begin("GET", "a", `{"seconds": 10, "reads": [`+allItems+`]}`)
		w.Until("the first run has begun", func() bool { return len(p.readingRuns("a")) > 0 })

		w.post("a", replying(`{"values": {"items/1": 2}}`))
		w.freeDisk.Store(90 * mib)
		w.erase()
		w.want(<-result, `200 [{"values":{"items/1":2},"more":false}]`)
	})
}
