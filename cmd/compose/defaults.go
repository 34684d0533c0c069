package compose

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// The notes of this file are about keys that a file lacks: the defaults of Paceline that Docker Compose does not have,
// and the protections that a project loses. A text that names no service is printed once, with all of its places.
// A note has one line, and is left out where it cannot concern the file. docs/reference/compose.md has the details.

// noteDefaults names the defaults and the lost protections of the project and its services.
func (t *translation) noteDefaults() {
	t.noteRollouts()
	t.noteOpenPorts()
	t.explain(t.file, "containers have no sudo, fewer capabilities, other limits and PACELINE_ variables; for details: paceline docs reference/compose")
	if len(t.services) > 1 || slices.ContainsFunc(t.services, (*service).hasReplicas) {
		t.explain(t.file, "services reach each other only over TCP, through a relay; at a port without expose, a node's restart ends the connections")
	}

	for _, s := range t.services {
		t.noteDefaultCheck(s)
		t.noteOwnAddress(s)
		t.noteOpenLogin(s)
		t.noteUnsetVariables(s)
		t.noteDefaultUser(s)
		t.noteHostAddress(s)
	}
}

// hasServer reports whether any service is no task.
func (t *translation) hasServer() bool {
	return slices.ContainsFunc(t.services, func(s *service) bool { return !s.isTask })
}

// noteRollouts explains how a new version replaces a service's containers.
func (t *translation) noteRollouts() {
	if t.hasServer() {
		t.explain(t.file, "a new version must become healthy, or it is rolled back, unless it may have converted a volume; the old one runs meanwhile if it has replicas, or is public without a volume")
	}
}

// noteOpenPorts warns that other projects reach the ports which Docker Compose keeps inside one. For a service whose only known
// port is public anyway, that is a general note: its image may listen on further ports, as a broker with a console does.
func (t *translation) noteOpenPorts() {
	if !t.hasServer() {
		return
	}

	gainsPrivatePort := func(s *service) bool {
		isPublic := s.group.Service != nil && !s.group.Service.IsInternal()
		isNewPort := func(port int) bool { return !slices.Contains(t.knownTemplate(s).ContainerOrDefault().Ports, port) }
		return !s.isTask && ((t.isNew(s) && !isPublic) || slices.ContainsFunc(s.template.Container.Ports, isNewPort))
	}
	t.notes.add(t.file, Message{
		Text: "unpublished ports are open to other projects, and declared ones to the nodes' private network; keep passwords on your databases",
		Kind: kindIf(slices.ContainsFunc(t.services, gainsPrivatePort), AccessWarning),
	})
}

// noteOwnAddress tells the member of a cluster that it cannot announce its address.
func (t *translation) noteOwnAddress(s *service) {
	if s.seemsClustered() {
		t.introduce(t.isNew(s), t.at(s), "a service's own name is 0.0.0.0 in its container, so the members of a cluster must announce names and NOT IP addresses")
	}
}

// clusterWords occur in the settings of programs whose members tell each other their addresses.
var clusterWords = []string{"advertis", "announce", "broadcast_", "cluster", "discovery", "gcomm", "peers", "replset", "seeds"}

// seemsClustered reports whether a service is in a set, or has a variable or an argument with one of the clusterWords.
func (s *service) seemsClustered() bool {
	settings := strings.ToLower(strings.Join(slices.Concat(slices.Collect(maps.Keys(s.Environment)), s.Command, s.Entrypoint), " "))
	return s.setName() != "" || slices.ContainsFunc(clusterWords, func(word string) bool { return strings.Contains(settings, word) })
}

// noteDefaultCheck names the check that a service gets without asking. The well-known images of databases have no HEALTHCHECK.
func (t *translation) noteDefaultCheck(s *service) {
	isReplaced := s.extension.written.object("template")["healthCheck"] != nil
	if s.isTask || s.template.HealthCheck != nil || isReplaced {
		return
	}

	if s.group.Service != nil || !isDatabaseImage(s.Image) {
		t.explain(t.at(s), "without a healthcheck, the image's HEALTHCHECK or else a published port is checked; a container that begins to fail is replaced")
	}
}

// noteUnsetVariables names the variables that Docker Compose would remove from the image's. A template can only set one.
func (t *translation) noteUnsetVariables(s *service) {
	if slices.Contains(slices.Collect(maps.Values(s.Environment)), nil) {
		t.introduce(t.isNew(s), t.at(s, "environment"), "a variable without a value keeps the value of its image, if that has one; to override it, give it an empty value")
	}
}

// noteDefaultUser warns that an image may not get the root that it expects. A service that asks for root does not start on such a node.
func (t *translation) noteDefaultUser(s *service) {
	if s.User == "" && t.facts.RootlessNode != "" {
		t.note(t.at(s), "an image that expects root runs as ANOTHER USER on nodes without --trust-deployers, such as %s, and may fail to write its files", t.facts.RootlessNode)
	}
}

// noteHostAddress names the addresses by which a container reaches the machine of its Docker engine.
func (t *translation) noteHostAddress(s *service) {
	texts := slices.Concat(slices.Collect(maps.Values(s.Environment.ToMapping())), s.Command, s.Entrypoint)
	for _, address := range []string{"172.17.0.1", "host.docker.internal"} {
		if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, address) }) {
			t.note(t.at(s), "%s does NOT lead to your machine, because a container can run on any node; use a service's name, or an address that all nodes reach", address)
		}
	}
}

// noteOpenLogin warns of a database without a password, which only Docker's networks have protected.
func (t *translation) noteOpenLogin(s *service) {
	variables := s.Environment.ToMapping()
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		if allowsAnyLogin(name, variables[name]) {
			t.warn(t.at(s, "environment"), "service %s has %s, so ANYONE on the nodes' private network can log in, also other projects; set a password", s.Name, name)
		}
	}
}

// allowsAnyLogin reports whether a variable makes the image of a well-known database accept logins without a password.
func allowsAnyLogin(name, value string) bool {
	if name == "POSTGRES_HOST_AUTH_METHOD" {
		return value == "trust"
	}

	isOn, err := strconv.ParseBool(value)
	isOff := value == "" || strings.EqualFold(value, "no") || (err == nil && !isOn)
	return strings.Contains(name, "ALLOW_EMPTY") && strings.HasSuffix(name, "PASSWORD") && !isOff
}
