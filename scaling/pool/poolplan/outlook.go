package poolplan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling"
)

// Outlook says what the pools do about the instances of a group that find no node; "" if there is nothing to say.
// It names the pools that help or, if none does, why each does not.
// It also reports whether one of them will add a node for it.
func Outlook(s *fsm.State, group string, now time.Time) (text string, willGrow bool) {
	if s.NodePools.Len() == 0 {
		return "", false
	}

	p := &planner{State: s, Now: now, sketch: scaling.NewSketch(s, now)}
	unplaced := p.place(p.sketch.Missing())
	k := slices.IndexFunc(unplaced, func(d scaling.Demand) bool { return d.Group.Name == group && !d.IsRun })
	if k < 0 {
		return "", false
	}

	var helping, others []string
	for _, row := range s.NodePools.All() {
		text, helps := p.outlookOf(newPool(p.Input, row), p.needOf(&unplaced[k]))
		if helps {
			helping = append(helping, text)
		} else {
			others = append(others, text)
		}
	}

	if len(helping) > 0 {
		return strings.Join(bounded(helping), "; "), true
	}
	return strings.Join(bounded(others), "; "), false
}

// outlookOf says what one pool does about a need. It never quotes the provider, because viewers read it.
func (p *planner) outlookOf(pl *pool, n need) (text string, helps bool) {
	if pl.Deleting {
		return fmt.Sprintf("pool %s is being deleted", pl.Name), false
	}

	coming := 0
	for _, m := range pl.onTheirWay {
		if gain, _ := n.gain(pl, pl.newNode(m.Zone)); gain > 0 {
			coming++
		}
	}
	if coming > 0 {
		return fmt.Sprintf("pool %s is adding %s%s", pl.Name, format.Count(coming, "node"), joinTimeText(pl.Status.JoinTime.Std())), true
	}

	_, obstacle, fits := p.offerOf(pl, n)
	switch {
	case !fits:
		return fmt.Sprintf("a node of pool %s %s", pl.Name, obstacle), false
	case obstacle != "":
		return fmt.Sprintf("pool %s would fit, but %s", pl.Name, obstacle), false
	case pl.Status.ProviderError != "":
		return fmt.Sprintf("pool %s would fit, but its provider fails", pl.Name), false
	}
	return fmt.Sprintf("pool %s can add nodes", pl.Name), true
}
