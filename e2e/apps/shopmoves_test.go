//go:build linux

package apps_test

import (
	"context"
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
)

// moveStage is how far a move has come, as the API shows it.
type moveStage int

const (
	stageCopying   moveStage = iota
	stageStopping            // frozen, and the instance has not ended
	stageFinalPass           // frozen, without an instance
	stageSwitched
)

func (m moveStage) String() string {
	return [...]string{"the first copy", "the stop", "the final pass", "the start at the target"}[m]
}

func stageOf(v *client.Volume) moveStage {
	switch {
	case v.Move == nil:
		return stageSwitched
	case v.Move.Phase != fsm.MoveFrozen:
		return stageCopying
	case v.Instance != "":
		return stageStopping
	default:
		return stageFinalPass
	}
}

// moveKill is a fault during a move.
type moveKill struct {
	victim string // leader, source or target
	stage  moveStage
	// cutsPower kills the node's instances too.
	cutsPower bool
}

var moveKills = []moveKill{
	{victim: "source", stage: stageCopying},
	{victim: "leader", stage: stageStopping},
	{victim: "source", stage: stageStopping, cutsPower: true},
	{victim: "target", stage: stageFinalPass},
	{victim: "target", stage: stageSwitched, cutsPower: true},
}

// maxMissedStages is how often a move may be too quick for its kill.
const maxMissedStages = 10

func (s *shop) moveWithKills() {
	for _, d := range s.databases {
		for _, kill := range moveKills {
			for missed := 0; !d.move(kill); missed++ {
				if missed == maxMissedStages {
					s.t.Fatalf("%s: no move was seen during %s", d.group, kill.stage)
				}
			}
			d.check()
		}
	}
}

// move moves the volume to another node, and reports whether it has killed a node at the wanted stage.
func (d *database) move(kill moveKill) (killed bool) {
	began := time.Now()
	source, leader := d.holder(), d.leader()
	target := d.nodesBut(source)[0]
	if target == leader { // so that the roles differ where they can
		target = d.nodesBut(source)[1]
	}

	d.sh(fmt.Sprintf("paceline volume move %s/data %s --detach", d.group, target.name))
	killed = d.awaitStage(kill.stage, d.clientOf(leader)) == kill.stage
	if killed {
		stop := d.crash
		if kill.cutsPower {
			stop = d.cutPower
		}

		victims := map[string]*node{"leader": leader, "source": source, "target": target}
		d.interrupt(stop, nil, victims[kill.victim])
	}

	d.awaitMoved(target)
	d.t.Logf("%s: %s → %s, leader %s; the %s killed during %s: %v; took %s",
		d.group, source.name, target.name, leader.name, kill.victim, kill.stage, killed, time.Since(began).Round(100*time.Millisecond))
	return killed
}

// awaitStage returns the first stage that it sees of the move, from a wanted one on.
func (d *database) awaitStage(want moveStage, api *client.Client) moveStage {
	ctx, cancel := context.WithTimeout(d.ctx, patience)
	defer cancel()

	for {
		v, err := api.GetVolume(ctx, d.group, "data", strong)
		if err == nil && stageOf(v) >= want {
			return stageOf(v)
		}
		if !async.Sleep(ctx, 5*time.Millisecond) {
			d.t.Fatalf("%s: the move does not reach %s: %+v, %v", d.group, want, v, err)
		}
	}
}

// awaitMoved waits until the database serves from a node. No move may need a user to resume it.
func (d *database) awaitMoved(target *node) {
	d.eventually("the move of "+d.group, func() error {
		v := d.volume()
		switch {
		case v.Move != nil && v.Move.Phase == fsm.MoveFailed:
			d.t.Fatalf("%s: the move failed: %s", d.group, v.Move.Reason)
		case v.Move != nil:
			return fmt.Errorf("it is at %+v", *v.Move)
		case v.Node != target.name:
			d.t.Fatalf("%s: the move to %s ended on %s", d.group, target.name, v.Node)
		}
		return nil
	})
	d.awaitCommits(d.nodes...)
}
