package fsm_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

func sizedTemplate(name string, cpu float64, memory int64, port int) fsm.PutTemplate {
	return fsm.PutTemplate{Template: fsm.Template{
		Name: name, Driver: "process", Command: "/bin/true",
		Resources: fsm.Resources{CPU: cpu, MemoryMiB: memory}, Networking: &fsm.Networking{Port: port},
	}}
}

func payGroup(edit func(*fsm.Group)) fsm.PutGroup {
	g := fsm.Group{Name: "shop-pay", Template: "shop-pay", MinSize: 2, MaxSize: 9, Priority: 10}
	edit(&g)
	return fsm.PutGroup{Group: g, KeepDesired: true}
}

// prioritizedShop has group shop-pay, whose version 1 was larger than its present version 2.
func prioritizedShop(t *testing.T) *holder {
	h := &holder{t: t, m: fsm.NewMachine()}
	node := fsm.RegisterNode{Node: fsm.Node{Name: "n1", Incarnation: 1, Drivers: []string{"process", fsm.DriverDocker}}}
	h.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel}, node, fsm.CloseCluster{Key: public(100)},
		token("shop", 1, "shop-*"), token("all", 2), sizedTemplate("shop-big", 1, 900, 0))
	h.must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)})) // plans need a key

	for _, memory := range []int64{800, 500} {
		h.must(sizedTemplate("shop-pay", 1, memory, 0), payGroup(func(*fsm.Group) {}),
			fsm.AdvanceRollout{Group: "shop-pay", Term: 1, Revision: fsm.AnyRevision, State: fsm.RolloutSucceeded})
	}
	return h
}

func TestScopedTokensClaimNoCapacity(t *testing.T) {
	same := payGroup(func(*fsm.Group) {})
	apply := func(t fsm.PutTemplate) fsm.Command {
		return fsm.ApplyDescriptions{Templates: []fsm.PutTemplate{t}, Groups: []fsm.PutGroup{same}}
	}

	for name, c := range map[string]struct {
		cmd     fsm.Command
		refusal string // "" if it may
	}{
		"the same":         {same, ""},
		"a larger maximum": {payGroup(func(g *fsm.Group) { g.MaxSize = 20 }), ""},
		"a lower minimum":  {payGroup(func(g *fsm.Group) { g.MinSize = 1 }), ""},
		"scaling":          {fsm.SetDesired{Group: "shop-pay", To: 9}, ""},
		"a restart":        {fsm.RestartGroup{Group: "shop-pay"}, ""},
		"deletion":         {fsm.DeleteGroup{Group: "shop-pay"}, ""},
		"less memory":      {apply(sizedTemplate("shop-pay", 1, 400, 0)), ""},
		"another template": {sizedTemplate("shop-big", 8, 9000, 0), ""},
		"a plain group":    {payGroup(func(g *fsm.Group) { g.Name, g.Priority, g.MinSize = "shop-new", 0, 9 }), ""},

		"a new priority":       {payGroup(func(g *fsm.Group) { g.Name = "shop-new" }), "cannot change"},
		"a higher priority":    {payGroup(func(g *fsm.Group) { g.Priority = 11 }), "cannot change"},
		"no priority":          {payGroup(func(g *fsm.Group) { g.Priority = 0 }), "cannot change"},
		"a higher minimum":     {payGroup(func(g *fsm.Group) { g.MinSize = 3 }), "raise its minSize"},
		"every node":           {payGroup(func(g *fsm.Group) { g.EveryNode = true }), "every node"},
		"labels":               {payGroup(func(g *fsm.Group) { g.NodeLabels = map[string]string{"gpu": "true"} }), "nodeLabels"},
		"zones":                {payGroup(func(g *fsm.Group) { g.Zones = []string{"a"} }), "zones"},
		"an internal service":  {payGroup(func(g *fsm.Group) { g.Service = &fsm.Service{Internal: &fsm.InternalListener{}} }), "internal"},
		"a larger template":    {payGroup(func(g *fsm.Group) { g.Template = "shop-big" }), "raise its memory"},
		"an earlier version":   {payGroup(func(g *fsm.Group) { g.Version = 1 }), "raise its memory"},
		"a rollback":           {fsm.RollBackGroup{Group: "shop-pay"}, "raise its memory"},
		"the template alone":   {sizedTemplate("shop-pay", 1, 501, 0), "raise its memory"},
		"more cpu by apply":    {apply(sizedTemplate("shop-pay", 2, 500, 0)), "raise its cpu"},
		"more cpu by deploy":   {fsm.Deploy{Template: new(sizedTemplate("shop-pay", 2, 500, 0)), Group: same}, "raise its cpu"},
		"no memory limit":      {apply(sizedTemplate("shop-pay", 1, 0, 0)), "raise its memory"},
		"a fixed port, as new": {apply(sizedTemplate("shop-pay", 1, 500, 8080)), "fixed port"},
	} {
		t.Run(name, func(t *testing.T) {
			h := prioritizedShop(t)
			revision := h.m.State().Revision()
			err := h.ask(h.actor("shop"), c.cmd)
			if c.refusal == "" {
				must(t, err)
				return
			}

			if fsm.KindOf(err) != fsm.Forbidden || !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("got %v, want a refusal with %q", err, c.refusal)
			}
			if h.m.State().Revision() != revision {
				t.Error("the refused command has changed the state")
			}
			must(t, h.ask(h.actor("all"), c.cmd))
		})
	}
}

func TestScopedTokenRollsBackItsUnfinishedRollout(t *testing.T) {
	h := prioritizedShop(t)
	for _, c := range []fsm.Command{sizedTemplate("shop-pay", 1, 10, 0), payGroup(func(*fsm.Group) {}), fsm.RollBackGroup{Group: "shop-pay"}} {
		must(t, h.ask(h.actor("shop"), c))
	}
}

func TestScopedTokenKeepsTheNodesOfAnEveryNodeGroup(t *testing.T) {
	h := prioritizedShop(t)
	everyNode := payGroup(func(g *fsm.Group) { g.EveryNode = true })
	h.must(everyNode)

	next := sizedTemplate("shop-pay", 1, 400, 0)
	must(t, h.ask(h.actor("shop"), fsm.Deploy{Template: &next, Group: everyNode}))

	next.Template.Driver, next.Template.Image, next.Template.Command = fsm.DriverDocker, "pay", ""
	err := h.ask(h.actor("shop"), fsm.Deploy{Template: &next, Group: everyNode})
	if fsm.KindOf(err) != fsm.Forbidden || !strings.Contains(err.Error(), "change its driver") {
		t.Errorf("got %v, want a refusal of the driver", err)
	}
}

func TestPriorityHasBounds(t *testing.T) {
	h := prioritizedShop(t)
	for priority, want := range map[int]fsm.Kind{-1: fsm.Invalid, 1000: "", 1001: fsm.Invalid} {
		err := h.ask("admin", payGroup(func(g *fsm.Group) { g.Priority = priority }))
		if (err == nil) != (want == "") || (err != nil && fsm.KindOf(err) != want) {
			t.Errorf("priority %d gives %v", priority, err)
		}
	}
}
