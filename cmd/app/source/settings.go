package source

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
)

// patience is the longest timeout that a service may have. With it, a breakpoint or a build is no failure.
const patience = fsm.Duration(24 * time.Hour)

// check refuses settings that cannot run from source.
func (p *project) check(isAttached bool) error {
	s := p.group.Service
	isTCP := func(l fsm.Listener) bool { return l.Protocol == "tcp" }
	switch {
	case s == nil:
	case slices.ContainsFunc(s.Listeners, isTCP), s.IsInternal() && s.Internal.Protocol == "tcp":
		return exit.Usagef("group %s has a tcp listener, but dev PATH passes on only HTTP", p.group.Name).
			WithHint("run paceline dev without a path, and then paceline apply -f " + p.settings)
	case isAttached && s.IsDurable() && !p.template.Turns:
		return exit.Usagef("--attach needs turns: a program that calls its storage needs a token, which is new at each launch").
			WithHint("omit --attach, and let the template's command start the program with its debugger's server")
	}
	return nil
}

// resources returns what the cluster gets: one instance of a template without a program, and the project's keyspaces.
func (p *project) resources(hosts []string) ([]client.Description, error) {
	// The relay holds back and records single turns.
	handles := slices.DeleteFunc(slices.Clone(p.template.Handles), func(work string) bool { return work == fsm.HandlesBatches })
	template := fsm.Template{Name: p.template.Name, Driver: driverName, Turns: p.template.Turns, Handles: handles, HealthCheck: &fsm.HealthCheck{Type: fsm.CheckTCP}}
	group := fsm.Group{
		Name: p.group.Name, Template: template.Name, MinSize: 1, MaxSize: 1, Desired: 1, Labels: p.group.Labels, Service: localService(p.group.Service, hosts),
		Update: fsm.Update{MaxSurge: new(0), MaxUnavailable: 1, Bake: new(fsm.Duration(0)), Watch: new(fsm.Duration(0)), AutoRollback: new(false)},
	}

	templateFields, err := json.Marshal(template)
	if err != nil {
		return nil, err
	}
	groupFields, err := json.Marshal(group)
	if err != nil {
		return nil, err
	}

	return append([]client.Description{
		{Kind: fsm.KindTemplate, Name: template.Name, Source: p.settings, Fields: templateFields},
		{Kind: fsm.KindGroup, Name: group.Name, Source: p.settings, Fields: groupFields},
	}, p.keyspaces...), nil
}

// localService returns a service for some hosts on the shared listener, which never times out and never ejects its instance.
func localService(written *fsm.Service, hosts []string) *fsm.Service {
	if written == nil {
		return nil
	}

	s := *written
	s.Listeners, s.Internal, s.HTTPS = nil, nil, nil
	s.Hosts, s.CanonicalHost = hosts, ""
	s.AllowFrom, s.BasicAuthSecret = nil, ""

	s.Health.MaxEjectedPercent = new(0)
	s.Retry.PerTryTimeout, s.Retry.HedgeAfter = 0, 0
	s.Timeouts.Request, s.Timeouts.Stall, s.Timeouts.Queue = patience, patience, patience

	if s.RouteByShard != nil {
		route := *s.RouteByShard
		route.Wait = patience
		route.Alarms.Timeout = 0 // that of requests
		s.RouteByShard = &route
	}
	return &s
}

// omissions names the settings that a program may miss when it runs from source.
func (p *project) omissions() (names []string) {
	t := &p.template
	for _, field := range []struct {
		name  string
		isSet bool
	}{
		{"volumes", len(t.Volumes) > 0},
		{"runFirst", t.RunFirst != nil},
		{"networking.port", t.NodePort() != 0},
	} {
		if field.isSet {
			names = append(names, field.name)
		}
	}
	return append(names, p.others...)
}

// route returns the path at which the service's requests begin, and whether there is a service.
func (p *project) route() (path string, isRouted bool) {
	if p.group.Service == nil {
		return "", false
	}
	return p.group.Service.PathPrefix, true
}

// prefix returns the service's path prefix in the spelling in which routes are compared.
func (p *project) prefix() string {
	if p.group.Service == nil {
		return ""
	}
	return strings.TrimSuffix(p.group.Service.DecodedPathPrefix(), "/")
}

// missingToReceive names the settings that the project lacks to get another group's messages; "" for none.
func (p *project) missingToReceive(sender string) string {
	var senders, missing []string
	if s := p.group.Service; s != nil && s.RouteByShard != nil && s.RouteByShard.Senders != nil {
		senders = *s.RouteByShard.Senders
	}

	if !slices.Contains(p.template.Handles, fsm.HandlesGroups) {
		missing = append(missing, fsm.HandlesGroups+" in its template's list handles")
	}
	if !slices.Contains(senders, sender) {
		missing = append(missing, "senders: ["+sender+"] under routeByShard")
	}
	return strings.Join(missing, ", and ")
}
