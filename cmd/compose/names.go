package compose

import (
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// namesOf returns the host names under which Docker Compose lets other services reach one.
func (t *translation) namesOf(s *service) []string {
	names := []string{s.Name, s.ContainerName, s.Hostname}
	for _, network := range slices.Sorted(maps.Keys(s.Networks)) {
		if config := s.Networks[network]; config != nil {
			names = append(names, config.Aliases...)
		}
	}
	for _, other := range t.services {
		for _, link := range other.Links {
			if target, alias, _ := strings.Cut(link, ":"); target == s.Name {
				names = append(names, alias)
			}
		}
	}

	for k, name := range names {
		names[k] = strings.ToLower(name)
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		_, err := netip.ParseAddr(name)
		return name == "" || name == "localhost" || err == nil
	})
}

// setAliases gives each name to one service: to the one that is called so, or else to the first that asks.
func (t *translation) setAliases() {
	holders := map[string]*service{}
	for _, s := range t.services {
		holders[strings.ToLower(s.Name)] = s
	}
	for _, s := range t.services {
		holders[s.suffix] = s
	}

	for _, s := range t.services {
		for _, name := range t.namesOf(s) {
			if holder := holders[name]; holder != nil && holder != s {
				t.note(t.at(s), "the name %s leads only to service %s, and not to %s", name, holder.Name, s.Name)
				continue
			}
			holders[name] = s
			if name != s.suffix {
				s.group.Aliases = append(s.group.Aliases, name)
			}
		}
	}

	for _, s := range t.services {
		if name := t.containerNameOf(s); name != "" && holders[name] == nil {
			holders[name] = s
			s.group.Aliases = append(s.group.Aliases, name)
		}
		if s.hasReplicas() {
			hadReplicas := !t.isNew(s) && (t.facts.Groups[s.group.Name].MaxSize > 1 || t.facts.Groups[s.group.Name].EveryNode)
			t.introduce(!hadReplicas, t.at(s), "the name of a service with replicas has one address, which leads to any healthy container; no name leads to a particular one")
		}
	}
}

// containerNameOf returns the name that Docker Compose gives a service's first container, or "" if the group cannot have
// it as an alias. A group that exists does not gain it, because a new alias interrupts the group's connections.
func (t *translation) containerNameOf(s *service) string {
	name := strings.ToLower(t.Name + "-" + s.Name + "-1")
	existing := t.facts.Groups[s.group.Name]
	if s.ContainerName != "" || (existing != nil && !slices.Contains(existing.Aliases, name)) {
		return ""
	}

	with := fsm.Group{Name: s.group.Name, Template: s.group.Name, Project: t.Name, Aliases: append(slices.Clone(s.group.Aliases), name)}
	if with.Validate() != nil { // the name is too long, or one too many
		return ""
	}
	return name
}

// openAllPorts lets the services reach each other on every TCP port, as under Docker Compose.
func (t *translation) openAllPorts() {
	for _, s := range t.services {
		s.group.AllPorts = true
	}
}

// mentionedPorts returns the ports at which the project's variables and commands say that they reach a service, as
// NAME:PORT or as X_HOST with X_PORT. They count as declared, so their connections outlast restarts of nodes.
func (t *translation) mentionedPorts(s *service) (ports []int) {
	names := t.namesOf(s)
	if set := s.setName(); set != "" {
		names = append(names, set)
	}

	quoted := make([]string, len(names))
	for k, name := range names {
		quoted[k] = regexp.QuoteMeta(name)
	}

	// In postgres://postgres:1234@db, the number is a password.
	address := regexp.MustCompile(`(?i)(?:^|[^\w.-])(?:` + strings.Join(quoted, "|") + `):([1-9]\d{1,4})(?:$|[\s/,;?"')])`)
	add := func(text string) {
		if port, err := strconv.ParseUint(text, 10, 16); err == nil && port > 0 {
			ports = append(ports, int(port))
		}
	}

	for _, other := range t.services {
		variables := other.Environment.ToMapping()
		for _, text := range slices.Concat(slices.Collect(maps.Values(variables)), other.Command, other.Entrypoint) {
			for _, match := range address.FindAllStringSubmatch(text, -1) {
				add(match[1])
			}
		}
		for name, value := range variables {
			if prefix, isHost := strings.CutSuffix(name, "HOST"); isHost && slices.Contains(names, strings.ToLower(value)) {
				add(variables[prefix+"PORT"])
			}
		}
	}
	return ports
}
