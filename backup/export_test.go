package backup

import (
	"time"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Plan returns what a restore would restore, and the revision that it asks for.
func Plan(b *archive.Contents, live *fsm.State, o client.RestoreOptions, now time.Time) (restored []string, minRevision uint64, err error) {
	p, err := newPlan(b, live, o, now)
	if err != nil {
		return nil, 0, err
	}
	return p.restored, p.minRevision, nil
}

// Shortfall returns the error with which a restore ends although it loads all that it has planned.
func Shortfall(b *archive.Contents, live *fsm.State, o client.RestoreOptions) error {
	p, err := newPlan(b, live, o, time.Time{})
	if err != nil {
		return err
	}
	return p.shortfall
}

// ResourceChanges lists what the replacement of a state has done.
func ResourceChanges(before, after *fsm.State) []string { return resourceChanges(before, after, "was") }

// LooksEmpty judges the dump of restored data; "" is a dump that was not taken.
func LooksEmpty(restored, empty, saved string) bool {
	digest := func(dump string) dumpDigest {
		if dump == "" {
			return dumpDigest{}
		}
		d := newDigester()
		_, _ = d.Write([]byte(dump))
		return d.sum()
	}
	return looksEmpty(digest(restored), digest(empty), digest(saved))
}

// ProtectOthers returns a summary in which the copy of a member also counts for the others of its set.
func ProtectOthers(s *fsm.State, member string, summary client.BackupSummary) client.BackupSummary {
	v := &saver{state: s}
	v.Summary = summary
	g, _ := s.Groups.Get(member)
	v.protectOthers(g, s.SetMembers(g.Project, g.Set))
	return v.Summary
}

// JudgeData returns the result of a drill whose copy of group db was healthy.
func JudgeData(b *archive.Contents, mounts []fsm.VolumeMount, emptyDumps []string) client.DrillResult {
	c := &copier{restorer: &restorer{}, template: &fsm.Template{Volumes: mounts}}
	c.backup, c.emptyDumps = b, emptyDumps

	result := client.DrillResult{Name: "volume/db", Outcome: client.DrillPassed}
	c.judgeData(&result)
	return result
}

// KeepReceipts converts the old receipts in a page.
var KeepReceipts = keepReceipts
