package agent

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

const (
	// linkTimeout is how long a launch waits for its links.
	linkTimeout = 30 * time.Second
	// linkQuietTime is how long it waits without reporting why: a proxy opens a new port within moments.
	linkQuietTime = time.Second
	// linkRetryLast bounds the time between two looks at the links.
	linkRetryLast = time.Second
)

// InternalPorts are the listeners at which the instances of a node reach internal services.
type InternalPorts interface {
	// Host returns the IP address at which instances of a template reach them. An error fails the launch.
	Host(ctx context.Context, t *fsm.Template) (string, error)
	// Check returns an error while a port is not open at an address that Host has returned.
	Check(ctx context.Context, host string, port int) error
}

// awaitLinks returns the variables of a template's links, once the state has each linked service and its
// port is open. Without the wait, an instance could send a password to another program that has the port.
func (w *worker) awaitLinks(ctx context.Context, t *fsm.Template) (map[string]string, error) {
	if w.agent.cfg.InternalPorts == nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", w.agent.cfg.Node, "has no proxy, which links and durable keys require")
	}

	host, err := w.agent.cfg.InternalPorts.Host(ctx, t)
	if err != nil {
		return nil, err
	}

	awaited := w.describeLinks(t)
	began := time.Now()
	reported := ""
	backoff := async.Backoff{First: retryBackoff.First, Max: linkRetryLast}
	for pause := backoff.First; ; pause = backoff.Next(pause) {
		variables, err := w.linksAt(ctx, t, host)
		if err == nil {
			if reported != "" { // an empty reason would leave the old one
				w.report(fsm.InstanceReport{State: fsm.Starting, Reason: "launching"})
			}
			return variables, nil
		}

		waited := time.Since(began)
		if waited >= linkTimeout {
			return nil, fsm.Errorf(fsm.KindOf(err), "", "", "gave up on %s after %s: %v", awaited, linkTimeout, err)
		}

		reason := fmt.Sprintf("waiting for %s: %v", awaited, err)
		if waited >= linkQuietTime && reason != reported {
			reported = reason
			w.report(fsm.InstanceReport{State: fsm.Starting, Reason: reason})
		}

		if !async.Sleep(ctx, pause) {
			return nil, ctx.Err()
		}
	}
}

// describeLinks names what a launch waits for, in the words of the user's settings.
func (w *worker) describeLinks(t *fsm.Template) string {
	switch {
	case !w.hasDurableKeys(t):
		return "its links"
	case len(t.Links) == 0:
		return "the storage of its durable keys"
	}
	return "its links and the storage of its durable keys"
}

// hasDurableKeys reports whether the instance gets the addresses of durable keys. Runs and copies have no token for them.
func (w *worker) hasDurableKeys(t *fsm.Template) bool {
	g, exists := w.agent.cfg.Cluster.State().Groups.Get(w.rowOrEmpty().Group)
	return exists && g.Service.IsDurable() && w.once == nil && t.CopyOf == ""
}

// linksAt is [Agent.linkVariables] with the addresses of durable keys, which are a link to the node itself.
func (w *worker) linksAt(ctx context.Context, t *fsm.Template, host string) (map[string]string, error) {
	variables, err := w.agent.linkVariables(ctx, t, host)
	if err != nil || !w.hasDurableKeys(t) {
		return variables, err
	}

	cfg := &w.agent.cfg
	if other := serviceAt(cfg.Cluster.State(), cfg.KeysPort); other != "" { // its listener would pass the check, and get the token
		return nil, fsm.Errorf(fsm.Unavailable, "node", cfg.Node, "cannot use port %d (--keys-port) for durable keys, because group %s has it", cfg.KeysPort, other)
	}
	if err := cfg.InternalPorts.Check(ctx, host, cfg.KeysPort); err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "node", cfg.Node, "does not listen on %s port %d (--keys-port) for durable keys: %v", host, cfg.KeysPort, err)
	}

	base := "http://" + net.JoinHostPort(host, strconv.Itoa(cfg.KeysPort))
	all := map[string]string{durablekeys.StateVariable: base + durablekeys.StatePrefix, durablekeys.ServiceVariable: base + durablekeys.ServicePrefix}
	maps.Copy(all, variables)
	return all, nil
}

// serviceAt returns a group for whose service every node opens a port, or "".
func serviceAt(s *fsm.State, port int) string {
	for name, g := range s.Groups.All() {
		if slices.Contains(g.Service.NodePorts(), port) {
			return name
		}
	}
	return ""
}

// linkVariables returns the variables of a template's links, or what they lack now. A closed port is the node's fault.
func (a *Agent) linkVariables(ctx context.Context, t *fsm.Template, host string) (map[string]string, error) {
	s := a.cfg.Cluster.State()
	variables, err := s.LinkVariables(t, host)
	if err != nil {
		return nil, err
	}

	for _, link := range t.Links {
		g, _ := s.Groups.Get(link.Group) // LinkVariables has found it, with an internal service
		port := g.Service.Internal.Port

		err := a.cfg.InternalPorts.Check(ctx, host, port)
		if err != nil {
			return nil, fsm.Errorf(fsm.Unavailable, "node", a.cfg.Node, "does not listen on %s port %d for group %s: %v", host, port, link.Group, err)
		}
	}
	return variables, nil
}

// withLinks gives the instance the variables of its links.
func (w *worker) withLinks(s driver.Spec) driver.Spec {
	if len(w.linkVariables) > 0 {
		env := map[string]string{}
		maps.Copy(env, s.Environment)
		maps.Copy(env, w.linkVariables)
		s.Environment = env
	}
	return s
}

// publishesExposed reports whether a group's containers are reached by name on all ports of their image. Those must stay
// private, and a group from before there were names must not open ports that it never had.
func (a *Agent) publishesExposed(group string, t *fsm.Template) bool {
	s := a.cfg.Cluster.State()
	g, hasGroup := s.Groups.Get(group)
	n, hasNode := s.Nodes.Get(a.cfg.Node)
	if !hasGroup || !hasNode || n.PrivateInstances == nil || !*n.PrivateInstances {
		return false
	}
	return g.Project != "" || (g.Service.IsInternal() && (s.KeepsImageUser(group) || t.Container != nil))
}
