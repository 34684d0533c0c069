package cron_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/scaling/cron"
)

// world is a cluster with the cron web/task, in virtual time. Its clocks can be set; cluster time never goes back.
type world struct {
	*fsmtest.Cluster
	t *testing.T
	// shift is from virtual time to cluster time, and ahead from the nodes' clocks to cluster time.
	shift, ahead atomic.Int64
	// clocksUnread says that the leader cannot read the nodes' clocks.
	clocksUnread bool
}

func inWorld(t *testing.T, now string, c fsm.Cron, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{Cluster: fsmtest.New(), t: t}
		w.Clock = func() time.Time { return time.Now().Add(time.Duration(w.shift.Load())) }
		w.setClocks(now)

		w.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
		w.Node(fsm.Node{Name: "n1"})
		w.Group("web", nil)
		c.Group, c.Name, c.Command = "web", "task", []string{"/task"}
		w.Must(fsm.PutCron{Cron: c})
		test(w)
	})
}

func (w *world) setClocks(utc string) {
	to, err := time.Parse(time.DateTime, utc)
	if err != nil {
		w.t.Fatal(err)
	}

	step := to.Sub(w.Clock())
	w.shift.Add(int64(max(step, 0)))
	w.ahead.Store(int64(max(-step, 0)))
}

// lead runs a new leader's loop for a while. Each run succeeds within a second.
func (w *world) lead(d time.Duration) {
	ctx, cancel := context.WithTimeout(w.t.Context(), d)
	defer cancel()

	ahead := func() (time.Duration, bool) { return time.Duration(w.ahead.Load()), !w.clocksUnread }
	loop := &cron.Loop{Cluster: w, ClockAhead: ahead, Log: slog.New(slog.DiscardHandler)}
	go func() { _ = loop.Run(ctx, fsmtest.Term) }()
	for async.Sleep(ctx, time.Second) {
		for _, r := range w.State().LivingRuns("web") {
			id := fmt.Sprint("R", r.ID)
			w.Must(fsm.PlaceRun{Group: "web", Run: r.ID, Term: fsmtest.Term, ID: id, Node: "n1"},
				fsm.ReportInstances{Node: "n1", NodeIncarnation: 1, Reports: []fsm.InstanceReport{
					{ID: id, State: fsm.Starting}, {ID: id, State: fsm.Stopped, ExitCode: new(0)},
				}})
		}
	}
	synctest.Wait()
}

func (w *world) cron() *fsm.Cron {
	c, _ := w.State().Crons.Get("web/task")
	return c
}

// expect compares the cron's results, oldest first.
func (w *world) expect(want ...string) {
	w.t.Helper()
	var got []string
	for _, r := range slices.Backward(w.cron().Status.Results) {
		got = append(got, fmt.Sprintf("%s %d %s", r.ScheduledAt.Format("2006-01-02 15:04"), r.Count, r.Outcome))
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("results:\n%q\nwant:\n%q", got, want)
	}
}

func TestStartsAreOnTime(t *testing.T) {
	inWorld(t, "2026-05-01 02:59:58", fsm.Cron{At: "*/2 3 * * *"}, func(w *world) {
		w.lead(time.Minute)
		w.lead(2 * time.Minute)
		w.expect("2026-05-01 03:00 1 succeeded", "2026-05-01 03:02 1 succeeded")

		for _, r := range w.State().Runs.All() {
			if !r.CreatedAt.Equal(r.ScheduledAt) {
				w.t.Errorf("run %d is scheduled for %s, and was created at %s", r.ID, r.ScheduledAt, r.CreatedAt)
			}
		}
	})
}

func TestDaylightSaving(t *testing.T) {
	nightly := fsm.Cron{At: "30 2 * * *", TimeZone: "Europe/Berlin"}
	inWorld(t, "2026-03-29 00:20:00", nightly, func(w *world) { // 02:30 is left out
		w.lead(80 * time.Minute)
		w.expect("2026-03-29 01:00 1 succeeded")
	})
	inWorld(t, "2026-10-25 00:20:00", nightly, func(w *world) { // 02:30 comes twice
		w.lead(80 * time.Minute)
		w.expect("2026-10-25 00:30 1 succeeded")

		if next := cron.NextStart(w.cron()).Format(time.RFC3339); next != "2026-10-26T02:30:00+01:00" {
			w.t.Errorf("the next start is at %s", next)
		}
	})
}

func TestOutages(t *testing.T) {
	for _, c := range []struct {
		name, at, until string
		want            []string
	}{
		{"within the deadline", "0 3 * * *", "2026-05-01 03:59:00", []string{"2026-05-01 03:00 1 succeeded"}},
		{"after the deadline", "0 3 * * *", "2026-05-01 04:01:00", []string{"2026-05-01 03:00 1 missed"}},
		{"several starts", "0 3 * * *", "2026-05-04 03:10:00", []string{"2026-05-03 03:00 3 missed", "2026-05-04 03:00 1 succeeded"}},
		{"several, all too late", "0 3 * * *", "2026-05-04 12:00:00", []string{"2026-05-04 03:00 4 missed"}},
		{"decades", "* * * * *", "2090-05-01 12:00:10", []string{"2090-05-01 11:59 1000 missed", "2090-05-01 12:00 1 succeeded"}},
		{"leap days", "0 0 29 2 *", "2037-01-01 00:00:00", []string{"2036-02-29 00:00 3 missed"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, "2026-05-01 02:00:00", fsm.Cron{At: c.at}, func(w *world) {
				w.setClocks(c.until)
				w.lead(10 * time.Second)
				w.expect(c.want...)
			})
		})
	}
}

func TestClocksJumpAheadAndBack(t *testing.T) {
	inWorld(t, "2026-05-01 02:00:00", fsm.Cron{At: "0 3 * * *"}, func(w *world) {
		w.setClocks("2027-05-01 12:00:00")
		w.lead(10 * time.Second)
		w.setClocks("2026-05-01 02:59:00")
		w.lead(2 * time.Minute)
		w.expect("2027-05-01 03:00 366 missed")
		if w.cron().Status.BlockedSince.IsZero() {
			w.t.Fatal("the cron is not reported as blocked")
		}

		// Cluster time stays a year ahead, and the cron follows the nodes' clocks.
		w.Must(fsm.ResetCron{Group: "web", Cron: "task"})
		w.lead(10 * time.Second)
		w.setClocks("2026-05-02 02:59:55")
		w.lead(10 * time.Second)
		w.expect("2027-05-01 03:00 366 missed", "2026-05-01 03:00 1 succeeded", "2026-05-02 03:00 1 succeeded")
	})
}

func TestClocksCatchUp(t *testing.T) {
	inWorld(t, "2026-05-01 02:59:55", fsm.Cron{At: "0 3 * * *"}, func(w *world) {
		w.lead(10 * time.Second)
		w.setClocks("2026-05-01 02:55:00")
		for _, isBlocked := range []bool{true, false} {
			w.lead(4 * time.Minute)
			if since := w.cron().Status.BlockedSince; since.IsZero() == isBlocked {
				w.t.Errorf("blocked since %s, want blocked: %t", since, isBlocked)
			}
		}
		w.expect("2026-05-01 03:00 1 succeeded")
	})
}

// After a power cut, cluster time goes on from the newest entry until the leader has read the clocks.
func TestNothingStartsBeforeTheClocksAreRead(t *testing.T) {
	inWorld(t, "2026-05-01 02:59:58", fsm.Cron{At: "0 3 * * *"}, func(w *world) {
		w.clocksUnread = true
		w.lead(5 * time.Second)

		w.clocksUnread = false
		w.setClocks("2026-05-01 12:00:00")
		w.lead(5 * time.Second)
		w.expect("2026-05-01 03:00 1 missed")
	})
}

// As in crontab(5), a day must match only one of the two fields if both are restricted.
func TestDayOfMonthWithDayOfWeek(t *testing.T) {
	tuesday := time.Date(2026, 5, 5, 12, 0, 0, 0, time.UTC)
	for at, want := range map[string]string{
		"0 3 7 * mon":  "2026-05-07",
		"0 3 20 * mon": "2026-05-11",
		"0 3 20 * *":   "2026-05-20",
		"0 3 * * 7":    "2026-05-10",
	} {
		next := cron.NextStart(&fsm.Cron{At: at, Status: fsm.CronStatus{ScheduledUntil: tuesday}})
		if got := next.Format(time.DateOnly); got != want {
			t.Errorf("%q starts on %s, want %s", at, got, want)
		}
	}
}

func TestRestoreMakesNothingUp(t *testing.T) {
	inWorld(t, "2026-05-01 02:58:30", fsm.Cron{At: "* * * * *"}, func(w *world) {
		snapshot := w.State()
		w.lead(2 * time.Minute)
		for c := range snapshot.RestoreCommands() {
			w.Must(c)
		}

		w.setClocks("2026-05-01 03:01:10")
		w.lead(10 * time.Second)
		w.expect("2026-05-01 03:00 2 skipped", "2026-05-01 03:01 1 succeeded")
	})
}

func TestPausedStartsAreNotMadeUp(t *testing.T) {
	inWorld(t, "2026-05-01 02:59:30", fsm.Cron{At: "* * * * *", Paused: true}, func(w *world) {
		w.lead(time.Minute)
		resumed := *w.cron()
		resumed.Paused = false
		w.Must(fsm.PutCron{Cron: resumed})

		w.lead(time.Minute)
		w.expect("2026-05-01 03:01 1 succeeded")
	})
}

func TestUnparsableCronIsRecordedOnce(t *testing.T) {
	inWorld(t, "2026-05-01 02:59:30", fsm.Cron{At: "* * * * *", TimeZone: "Mars/Olympus"}, func(w *world) {
		before := w.State().Index()
		w.lead(2 * time.Minute)
		if writes := w.State().Index() - before; writes != 1 || !w.cron().Status.Unparsable {
			w.t.Errorf("%d writes have left %+v", writes, w.cron().Status)
		}
	})
}
