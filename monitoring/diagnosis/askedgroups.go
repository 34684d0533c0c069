package diagnosis

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/internal/slowness"
)

// A turn keeps its key while it waits for an answer. So the asker's keys have the queues, although the asked group is the cause.

// worstAskedGroup returns the asked group for which a group's requests have the highest score since a time; "" if all have 0.
func (d *diagnosis) worstAskedGroup(asker string, since time.Time, score func(Flow) float64) (worst string, flow Flow) {
	for _, g := range d.groups {
		f := d.table.parts[StageRow(asker, durablekeys.KindRequest, durablekeys.AskingStage+g.Name)].sumSince(since)
		if score(f) > score(flow) {
			worst, flow = g.Name, f
		}
	}
	return worst, flow
}

// slowAnswers returns the verdict on a group whose requests spend more time waiting for answers than in their program, or zero.
func (d *diagnosis) slowAnswers(asker string) verdict {
	since := d.Now.Add(-recentWindow)
	asked, f := d.worstAskedGroup(asker, since, totalTime)
	program := d.table.parts[StageRow(asker, durablekeys.KindRequest, "program")].sumSince(since)
	if f.Times.Typical() < slowness.MinWait || totalTime(f) <= totalTime(program) {
		return verdict{}
	}
	return verdict{place: client.PlaceDependency, cause: fmt.Sprintf("its turns wait %s for the answers of group %s", rounded(f.Times.Typical()), asked),
		hint: fmt.Sprintf("`paceline durable list %s --busiest` names the keys that are asked most, and `paceline group why %[1]s` says what slows that group", asked)}
}

func totalTime(f Flow) float64 { return float64(f.Times.Count) * f.Times.Typical().Seconds() }

// missingAnswers returns the verdict on a group whose requests fail because their questions do.
func (d *diagnosis) missingAnswers(t trouble) verdict {
	v := verdict{place: client.PlaceDependency, hint: "`paceline durable turns " + t.Name + "` names the asked group, and says why its answers are missing"}
	if asked, _ := d.worstAskedGroup(t.Name, t.errors.from, func(f Flow) float64 { return float64(f.Errors) }); asked != "" {
		v.cause = "the questions to group " + asked + " fail"
		v.hint = "`paceline durable turns " + t.Name + "` says why; also see `paceline group why " + asked + "`"
	}
	return v
}
