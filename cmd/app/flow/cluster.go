package flow

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
)

// Service is a group with its template, as the developer has written them.
type Service struct {
	Template fsm.Template
	Group    fsm.Group
}

// cluster implements [turns.Cluster]. Its state never changes, and its clock stands still unless it is moved.
type cluster struct {
	state *fsm.State
	// millis is the time.
	millis atomic.Int64
}

// newCluster returns a cluster that has the services, and no instances.
func newCluster(services []Service) (*cluster, error) {
	commands := []fsm.Command{
		fsm.InitCluster{ID: "flow"},
		fsm.RaiseLevel{To: fsm.NewestLevel},
		fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}), // ApplyDescriptions needs a key
	}

	var groups []fsm.PutGroup
	for _, s := range services {
		template := fsm.Template{Name: s.Group.Name, Driver: "process", Command: fsm.SampleCommand, Turns: true, Handles: s.Template.Handles}
		commands = append(commands, fsm.PutTemplate{Template: template})

		route := *s.Group.Service.RouteByShard
		route.Wait = fsm.Duration(24 * time.Hour) // a breakpoint is no failure
		service := &fsm.Service{Hosts: []string{s.Group.Name + ".localhost"}, RouteByShard: &route, Timeouts: s.Group.Service.Timeouts}
		groups = append(groups, fsm.PutGroup{Group: fsm.Group{Name: s.Group.Name, Template: template.Name, MaxSize: 1, Service: service}})
	}
	commands = append(commands, fsm.ApplyDescriptions{Groups: groups})

	c, machine := &cluster{}, fsm.NewMachine()
	c.moveTo(time.Now())
	for _, command := range commands {
		if err := apply(machine, command, c.Now()); err != nil {
			return nil, err
		}
	}
	c.state = machine.State()
	return c, nil
}

func apply(machine *fsm.Machine, command fsm.Command, now time.Time) error {
	sealed, err := fsm.Seal(command, "flow", "")
	if err != nil {
		return err
	}

	entry := fsm.Entry{Time: now, Commands: []fsm.Envelope{sealed}}
	outcomes, err := machine.Apply([]fsm.LogEntry{{Index: machine.State().Index() + 1, Term: 1, Data: entry.Encode()}})
	if err != nil {
		return err
	}
	return outcomes[0].Errs[0]
}

// State implements [turns.Cluster].
func (c *cluster) State() *fsm.State { return c.state }

// StrongState implements [turns.Cluster].
func (c *cluster) StrongState(context.Context) (*fsm.State, error) { return c.state, nil }

// Now implements [turns.Cluster].
func (c *cluster) Now() time.Time { return time.UnixMilli(c.millis.Load()).UTC() }

// moveTo sets the clock, unless it is past that time.
func (c *cluster) moveTo(t time.Time) { c.millis.Store(max(c.millis.Load(), t.UnixMilli())) }
