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
	cause := fmt.Sprintf("its turns wait %s for the answers of group %s", rounded(f.Times.Typical()), asked)
	return askedVerdict(asker, asked, cause, "`paceline durable list "+asked+" --busiest` names the keys that are asked most")
}

func totalTime(f Flow) float64 { return float64(f.Times.Count) * f.Times.Typical().Seconds() }

// missingAnswers returns the verdict on a group whose questions have failed since a time, or zero.
func (d *diagnosis) missingAnswers(asker string, since time.Time) verdict {
	asked, _ := d.worstAskedGroup(asker, since, func(f Flow) float64 { return float64(f.Errors) })
	if asked == "" {
		return verdict{}
	}
	return askedVerdict(asker, asked, "the questions to group "+asked+" fail", "`paceline durable turns "+asker+"` says why")
}

// waitsForAnswers returns the verdict on a group whose keys are held by questions that are slow or hang, or zero.
func (d *diagnosis) waitsForAnswers(asker string) verdict {
	since := d.Now.Add(-recentWindow)
	if _, f := d.worstAskedGroup(asker, since, func(f Flow) float64 { return float64(f.Errors) }); 2*f.Errors > f.Requests {
		return d.missingAnswers(asker, since)
	}
	return d.slowAnswers(asker)
}

func askedVerdict(asker, asked, cause, hint string) verdict {
	if asked == asker {
		return verdict{place: client.PlaceKey, cause: cause, hint: hint}
	}
	return verdict{place: client.PlaceDependency, cause: cause, hint: hint + ", and `paceline group why " + asked + "` says what is wrong with that group"}
}
