package compat_test

import (
	"flag"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/compat"
	"github.com/pacelinehq/paceline/internal/testing/release"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

var record = flag.Bool("record", false, "record the lists of each release that has none")

// pauses has the pause between the lines of each run of the scenario. Some fields are left out while they are zero, which
// may depend on the pace. So a fact is recorded if every run shows it, and counts as present if one run does. The check
// needs the slow run too: its machine may be faster than the one that recorded.
var pauses = []time.Duration{0, 500 * time.Millisecond, 0}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func root(t *testing.T) string {
	t.Helper()
	dir, err := filepath.Abs("../../..")
	must(t, err)
	return dir
}

// unrecorded is the version of a release whose public names are not compared.
const unrecorded = "0.8.0"

// releases returns those whose public names are compared, oldest first.
func releases() []release.Release {
	return slices.DeleteFunc(release.List(), func(r release.Release) bool { return r.Version == unrecorded })
}

// latest returns the newest of [releases].
func latest() release.Release {
	list := releases()
	return list[len(list)-1]
}

func listsOf(r release.Release) string { return filepath.Join("testdata", r.Name()) }

// recorded returns the lists of releases, in their order.
func recorded(t *testing.T, list []release.Release) []compat.Surface {
	t.Helper()
	var all []compat.Surface
	for _, r := range list {
		s, err := compat.Read(listsOf(r))
		if err != nil {
			t.Fatalf("%v\nto record a new release: go test ./internal/testing/compat -run TestRecord -record", err)
		}
		all = append(all, s)
	}
	return all
}

// accepted returns the differences from a release that a file of its directory accepts.
func accepted(t *testing.T, r release.Release, file string) []string {
	t.Helper()
	list, err := compat.ReadAccepted(filepath.Join(listsOf(r), file))
	must(t, err)
	if r == latest() && len(list) > 0 {
		t.Fatalf("%s of %s: nothing may differ from the latest release", file, r.Name())
	}
	return list
}

func build(t *testing.T, dir string, edits *strings.Replacer, earlier []compat.Surface) *compat.Program {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("instances need Linux")
	}
	p, err := compat.Build(t.Context(), dir, edits, earlier...)
	must(t, err)
	t.Cleanup(func() { must(t, p.Close()) })
	return p
}

// judgeReleases compares the facts that begin with a prefix with those of every release.
func judgeReleases(t *testing.T, lists []compat.Surface, present compat.Surface, prefix string) (problems []string) {
	t.Helper()
	corrected, err := compat.ReadCorrected("testdata/corrected.txt", lists)
	must(t, err)

	isOther := func(fact string) bool { return !strings.HasPrefix(fact, prefix) }
	for k, r := range releases() {
		missing := slices.DeleteFunc(lists[k].Missing(present), isOther)
		allowed := slices.DeleteFunc(slices.Concat(accepted(t, r, "accepted.txt"), corrected[k]), isOther)
		for _, problem := range compat.Judge(missing, allowed) {
			problems = append(problems, r.Name()+": "+problem)
		}
	}
	return problems
}

// surfaceProblems compares the working tree, with edits, with every release. It runs the
// scenario again, with the next of pauses, while there are problems.
func surfaceProblems(t *testing.T, edits *strings.Replacer, pauses []time.Duration) []string {
	t.Helper()
	lists := recorded(t, releases())
	p := build(t, root(t), edits, lists)

	present := maps.Clone(p.Static)
	var problems []string
	for attempt, pause := range pauses {
		observed, err := p.Observe(t.Context(), pause)
		if err != nil {
			missing := slices.DeleteFunc(lists[len(lists)-1].Missing(present), func(f string) bool { return !strings.HasPrefix(f, "commands: ") })
			t.Fatalf("the scenario failed; missing commands and flags: %q\n%v", missing, err)
		}
		maps.Copy(present, observed)

		problems = judgeReleases(t, lists, present, "")
		if len(problems) == 0 {
			break
		}
		t.Logf("run %d of the scenario leaves %d problems, such as %s", attempt+1, len(problems), problems[0])
	}
	return problems
}

// TestSurface: the working tree has everything that the lists of the releases have.
func TestSurface(t *testing.T) {
	tier.Require(t, tier.CI)
	if problems := surfaceProblems(t, nil, pauses); len(problems) > 0 {
		t.Errorf("keep the old name beside the new one (see DESIGN.md):\n%s", strings.Join(problems, "\n"))
	}
}

// TestSurfacePlanted: renaming one thing of each list in the real code is reported.
func TestSurfacePlanted(t *testing.T) {
	tier.Require(t, tier.Nightly) // it compiles the whole tree once more
	var edits, wanted []string
	for _, c := range []struct{ old, planted, want string }{
		{`"dry-run"`, `"preview"`, "commands: paceline node drain: --dry-run"},
		{`"endpoint", "e"`, `"endpoint", "E"`, "commands: paceline group create: --endpoint/-e"},
		{`"undrain NAME"`, `"resume NAME"`, "commands: paceline node undrain: exists"},
		{`"max-voters"`, `"voters"`, "configuration: agent: max-voters"},
		{`"max-voters"`, `"voters"`, "environment: agent: PACELINE_MAX_VOTERS"},
		{`"PACELINE_GROUP`, `"PACELINE_TEAM`, "environment: instance: PACELINE_GROUP"},
		{`"template.created"`, `"template.added"`, "events: template: created"},
		{`NotFound = 4`, `NotFound = 8`, "exit-codes: group get missing: 4"},
		{`json:"dataBytes"`, `json:"bytes"`, "http: GET /v1/groups/{group}/sessions 200 .: dataBytes:integer"},
		{`json:"dataBytes"`, `json:"bytes"`, "output: session stats web | .: dataBytes"},
		{`/undrain"`, `/resume"`, "http: POST /v1/nodes/{node}/undrain: id=undrain-node"},
		{`"slow_heads_total"`, `"slow_headers_total"`, "metrics: paceline_proxy_slow_heads_total: declared"},
		{`, "result")`, `, "outcome")`, "metrics: paceline_proxy_node_probes_total: label=result"},
		{`"unsupported_media_type"`, `"bad_media"`, "problem-codes: code: unsupported_media_type"},
	} {
		edits = append(edits, c.old, c.planted)
		wanted = append(wanted, "97b98e1: broken: "+c.want)
	}
	wantReported(t, surfaceProblems(t, strings.NewReplacer(edits...), pauses[:1]), wanted)
}

func wantReported(t *testing.T, problems, wanted []string) {
	t.Helper()
	for _, want := range wanted {
		if !slices.Contains(problems, want) {
			t.Errorf("not reported: %s", want)
			continue
		}
		t.Log(want)
	}
	if t.Failed() {
		t.Logf("reported:\n%s", strings.Join(problems, "\n"))
	}
}

// TestRecord is a command: with -record it writes the lists of the releases that have none.
func TestRecord(t *testing.T) {
	if !*record { //archtest:ok it is a command
		t.Skip("it needs -record")
	}
	for k, r := range releases() {
		if _, err := os.Stat(filepath.Join(listsOf(r), "commands.txt")); err == nil {
			continue
		}
		dir, err := r.Source(t.Context())
		must(t, err)
		p := build(t, dir, nil, recorded(t, releases()[:k]))

		steady, err := p.Observe(t.Context(), pauses[0])
		must(t, err)
		for _, pause := range pauses[1:] {
			again, err := p.Observe(t.Context(), pause)
			must(t, err)
			maps.DeleteFunc(steady, func(f compat.Fact, _ bool) bool { return !again[f] })
		}
		maps.Copy(steady, p.Static)
		must(t, steady.Write(listsOf(r)))
	}
}
