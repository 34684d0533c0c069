package fsm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// dating is a cluster with the artifacts a and b. Its clock stands still, so that all changes are within one second.
type dating struct {
	*fsmtest.Cluster
	now time.Time
}

func digestNamed(letter string) string { return fsm.DigestPrefix + strings.Repeat(letter, 64) }

func newDating(level int) *dating {
	d := &dating{Cluster: fsmtest.New(), now: time.Date(2030, 1, 31, 12, 0, 0, 5e8, time.UTC)}
	d.Clock = func() time.Time { return d.now }
	d.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: level})
	d.Node(fsm.Node{Name: "n1", ArtifactPlatform: "linux/amd64"})
	d.upload("a")
	d.upload("b")
	return d
}

func (d *dating) upload(letter string) {
	d.Must(fsm.PutArtifact{Artifact: fsm.Artifact{Digest: digestNamed(letter), MorePrograms: true}, Sent: true})
}

// begin starts the rollout of an artifact, or for "" of a program without one.
func (d *dating) begin(group, letter string, args ...string) {
	t := fsm.Template{Name: group, Driver: "process", Command: fsm.SampleCommand, Args: args}
	if letter != "" {
		t.Artifact, t.Command = digestNamed(letter), "web"
	}
	d.Must(fsm.PutTemplate{Template: t}, fsm.PutGroup{Group: fsm.Group{Name: group, Template: group, MaxSize: 1, Desired: 1}})
}

func (d *dating) end(group string, state fsm.RolloutState) {
	r := d.State().ActiveRollout(group)
	advance := fsm.AdvanceRollout{Group: group, Revision: r.Revision, Term: fsmtest.Term, RolloutProgress: r.RolloutProgress}
	advance.State = state
	d.Must(advance)
}

func (d *dating) deploy(group, letter string, args ...string) {
	d.begin(group, letter, args...)
	d.end(group, fsm.RolloutSucceeded)
}

func (d *dating) date(letter string) time.Time {
	a, _ := d.State().Artifacts.Get(digestNamed(letter))
	return a.DatedAt
}

func TestAnArtifactIsDatedAfterTheOneThatItReplaces(t *testing.T) {
	// Each story begins with a running, and ends with a serving again after b.
	stories := map[string]func(d *dating){
		"a rollback":            func(d *dating) { d.deploy("web", "b"); d.Must(fsm.RollBackGroup{Group: "web"}) },
		"a reverted folder":     func(d *dating) { d.deploy("web", "b"); d.begin("web", "a") },
		"an aborted rollout":    func(d *dating) { d.begin("web", "b"); d.Must(fsm.RollBackGroup{Group: "web"}) },
		"an automatic rollback": func(d *dating) { d.begin("web", "b"); d.end("web", fsm.RolloutRollingBack) },
		"a failed rollout":      func(d *dating) { d.begin("web", "b"); d.end("web", fsm.RolloutFailed) },
		"a superseded rollout":  func(d *dating) { d.begin("web", "b"); d.begin("web", "a", "again") },
		"a program in between": func(d *dating) {
			d.deploy("web", "b")
			d.deploy("web", "")
			d.now = d.now.Add(time.Minute)
			d.begin("web", "a")
		},
		"another group dates the old version": func(d *dating) {
			d.deploy("web", "b")
			d.begin("web", "a")
			d.now = d.now.Add(time.Minute)
			d.begin("other", "b")
			d.end("web", fsm.RolloutSucceeded)
		},
		"another group dates the version that is rolled back": func(d *dating) {
			d.begin("web", "b")
			d.end("web", fsm.RolloutRollingBack)
			d.now = d.now.Add(time.Minute)
			d.begin("other", "b")
			d.end("web", fsm.RolloutRolledBack)
		},
		"a restore": func(d *dating) {
			backup := d.State()
			d.deploy("web", "b")
			d.Must(slices.Collect(backup.RestoreCommands())...)
		},
	}
	for name, story := range stories {
		t.Run(name, func(t *testing.T) {
			d := newDating(fsm.NewestLevel)
			d.deploy("web", "a")
			story(d)

			if a, b := d.date("a"), d.date("b"); b.IsZero() || a.Sub(b) < time.Second || a.Nanosecond() != 0 {
				t.Errorf("the version that serves has the date %v, and the one before it %v", a, b)
			}
		})
	}
}

func TestARunningArtifactKeepsItsDate(t *testing.T) {
	changes := map[string]func(d *dating){
		"a restart":      func(d *dating) { d.Must(fsm.RestartGroup{Group: "web"}) },
		"other settings": func(d *dating) { d.deploy("web", "a", "--verbose") },
		"a second group": func(d *dating) { d.deploy("preview", "a") },
		"a new upload":   func(d *dating) { d.upload("a") },
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			d := newDating(fsm.NewestLevel)
			d.deploy("web", "a")
			before := d.date("a")

			d.now = d.now.Add(time.Minute)
			change(d)
			if got := d.date("a"); before.IsZero() || !got.Equal(before) {
				t.Errorf("the date was %v, and is %v", before, got)
			}
		})
	}
}

func TestArtifactsAreDatedFromLevel17(t *testing.T) {
	d := newDating(fsm.LevelDefaults - 1)
	d.deploy("web", "a")
	d.deploy("web", "b")
	if !d.date("a").IsZero() || !d.date("b").IsZero() {
		t.Fatalf("the dates are %v and %v", d.date("a"), d.date("b"))
	}

	d.Must(fsm.RaiseLevel{To: fsm.LevelDefaults}, fsm.RollBackGroup{Group: "web"})
	if got := d.date("a"); !got.After(d.now) {
		t.Errorf("the date %v is not after that of files that were unpacked at %v", got, d.now)
	}
}
