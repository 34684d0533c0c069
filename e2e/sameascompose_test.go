//go:build linux

package e2e_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

const (
	projectsDir = "testdata/sameascompose"
	// projectsAtOnce is more than the number of cores, because a project mostly waits.
	projectsAtOnce = 6

	// quietTime is how long nothing must happen before a step is judged. A container that exits is replaced after 4 s.
	quietTime = 8 * time.Second
	// stuckTime takes the place of quietTime while something is missing.
	stuckTime = time.Minute
	// stepLimit bounds a command, and the wait after it.
	stepLimit = 5 * time.Minute
)

// TestSameAsCompose runs each project under docker-compose and on two nodes, and compares what the containers report.
// It accepts a difference only if the project lists it with a note that `paceline plan` prints.
// testdata/sameascompose/README.md has the format of a project.
func TestSameAsCompose(t *testing.T) {
	full(t)
	files, err := filepath.Glob(filepath.Join(projectsDir, "*.txtar"))
	must(t, err)
	if len(files) < 20 {
		t.Fatalf("only %d projects are left", len(files))
	}

	compose, cluster := startPlatforms(t)
	everywhere := parseSteps(t, "$\n"+repositoryFile(t, filepath.Join("e2e", projectsDir, "everywhere.txt")))[0].differences

	var projects sync.WaitGroup
	slots := make(chan struct{}, projectsAtOnce)
	for _, file := range files {
		slots <- struct{}{}
		projects.Go(func() {
			defer func() { <-slots }()
			name := strings.TrimSuffix(filepath.Base(file), ".txtar")
			t.Run(name, func(t *testing.T) {
				c := &comparedProject{t: t, project: name, compose: compose, cluster: cluster, everywhere: everywhere}
				c.run(file)
			})
		})
	}
	projects.Wait()
}

// comparedStep is a command, and what is expected of the time until the next one.
type comparedStep struct {
	command string
	// same are facts of both platforms. They keep a step from passing because it has failed twice.
	same        facts
	differences []namedDifference
}

// namedDifference is a difference that must occur, and a part of the note that names it.
type namedDifference struct{ pattern, note string }

// matches reports whether a difference of [differencesOf] is this one. A star stands for any text.
func (d namedDifference) matches(difference string) bool {
	return regexp.MustCompile("^" + strings.ReplaceAll(regexp.QuoteMeta(d.pattern), `\*`, ".*") + "$").MatchString(difference)
}

func parseSteps(t *testing.T, script string) (steps []*comparedStep) {
	var last *comparedStep
	for line := range strings.Lines(script) {
		kind, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch {
		case kind == "" || kind == "#":
		case kind == "$":
			last = &comparedStep{command: text, same: facts{}}
			steps = append(steps, last)
		case kind == "=" && last != nil:
			key, value, _ := strings.Cut(text, ": ")
			last.same[key] = value
		case kind == "~" && last != nil:
			last.differences = append(last.differences, namedDifference{pattern: text})
		case kind == "note:" && last != nil:
			for k := range last.differences {
				last.differences[k].note = cmp.Or(last.differences[k].note, text)
			}
		default:
			t.Fatalf("cannot read the line %q", line)
		}
	}

	if len(steps) == 0 {
		t.Fatal("the project has no command")
	}
	return steps
}

// comparedProject is one project on both platforms.
type comparedProject struct {
	t                *testing.T
	project          string
	compose, cluster *platform
	// everywhere are the differences of all projects.
	everywhere []namedDifference
}

func (c *comparedProject) run(file string) {
	archive, err := txtar.ParseFile(file)
	must(c.t, err)
	steps := parseSteps(c.t, string(archive.Comment))
	for _, p := range []*platform{c.compose, c.cluster} {
		c.install(p, archive)
	}

	plan, err := c.cluster.run(c.t.Context(), c.project, "paceline plan -f compose.yaml || test $? = 10")
	must(c.t, err)

	steps[0].differences = append(steps[0].differences, c.everywhere...)
	for _, step := range steps {
		for _, d := range step.differences {
			if d.note == "" || !strings.Contains(plan, d.note) {
				c.t.Errorf("the plan does not name %q: it lacks the note %q", d.pattern, d.note)
			}
		}
		c.compare(step)
	}

	if c.t.Failed() {
		c.t.Logf("the plan:\n%s", plan)
	}
}

// install gives a platform its own copy of the project, because containers may write to it.
func (c *comparedProject) install(p *platform, archive *txtar.Archive) {
	dir := filepath.Join(p.dir, c.project)
	must(c.t, os.MkdirAll(dir, 0o755))
	must(c.t, txtar.Write(archive, dir))

	c.t.Cleanup(func() {
		_, err := p.run(context.Background(), c.project, "compose down")
		must(c.t, err)
	})
}

// compare runs a step on both platforms, and judges it once both are quiet.
func (c *comparedProject) compare(step *comparedStep) {
	began := time.Now()
	var underCompose, underPaceline commandResult
	var commands sync.WaitGroup
	commands.Go(func() { underCompose.output, underCompose.err = c.compose.run(c.t.Context(), c.project, step.command) })
	commands.Go(func() {
		underPaceline.output, underPaceline.err = c.cluster.run(c.t.Context(), c.project, step.command)
	})
	commands.Wait()

	var want, got facts
	changed := time.Now()
	err := harness.Poll(c.t.Context(), stepLimit, 250*time.Millisecond, func() error {
		nextWant, nextGot := c.compose.observe(c.project, began, underCompose), c.cluster.observe(c.project, began, underPaceline)
		if !maps.Equal(nextWant, want) || !maps.Equal(nextGot, got) {
			want, got, changed = nextWant, nextGot, time.Now()
		}

		limit := quietTime
		if len(step.missing(want, got)) > 0 {
			limit = stuckTime
		}
		if time.Since(changed) < limit {
			return fmt.Errorf("the containers still report: %q", differencesOf(want, got))
		}
		return nil
	})
	must(c.t, err)

	failures := step.missing(want, got)
	for _, difference := range differencesOf(want, got) {
		isIt := func(d namedDifference) bool { return d.matches(difference) }
		if !slices.ContainsFunc(step.differences, isIt) && !slices.ContainsFunc(c.everywhere, isIt) {
			failures = append(failures, "no note names the difference "+difference)
		}
	}
	if len(failures) > 0 {
		c.t.Errorf("$ %s\n%s\n\ndocker-compose: %v\n\npaceline: %v", step.command, strings.Join(failures, "\n"), underCompose, underPaceline)
	}
}

// missing describes what the step expects and has not happened.
func (s *comparedStep) missing(want, got facts) (missing []string) {
	for _, key := range slices.Sorted(maps.Keys(s.same)) {
		if want.value(key) != s.same[key] || got.value(key) != s.same[key] {
			missing = append(missing, fmt.Sprintf("%s: %s -> %s, want %s on both platforms", key, want.value(key), got.value(key), s.same[key]))
		}
	}

	if want["command"] == "fails" && s.same["command"] == "" {
		missing = append(missing, "the command fails under docker-compose")
	}

	differences := differencesOf(want, got)
	for _, d := range s.differences {
		if !slices.ContainsFunc(differences, d.matches) {
			missing = append(missing, "this difference does not occur: "+d.pattern)
		}
	}

	for _, f := range []facts{want, got} {
		if f[unfinishedFact] != "" {
			missing = append(missing, "these services have not performed all their steps: "+f[unfinishedFact])
		}
	}
	return missing
}

// differencesOf returns "FACT: UNDER COMPOSE -> UNDER PACELINE" for each fact that differs. For a service that has
// started on only one platform, it returns only the number of starts.
func differencesOf(want, got facts) (differences []string) {
	all := maps.Clone(want)
	maps.Copy(all, got)

	for _, key := range slices.Sorted(maps.Keys(all)) {
		service, _, _ := strings.Cut(key, " ")
		starts := service + " starts"
		isImplied := key != starts && (want[starts] == "") != (got[starts] == "")
		if want.value(key) != got.value(key) && !isImplied {
			differences = append(differences, fmt.Sprintf("%s: %s -> %s", key, want.value(key), got.value(key)))
		}
	}
	return differences
}
