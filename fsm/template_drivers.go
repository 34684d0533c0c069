package fsm

import (
	"cmp"
	"slices"
)

// The drivers that a node may have beside "process".
const (
	// DriverDocker runs containers on the node.
	DriverDocker = "docker"
	// DriverWebhook orders machines from a provisioner. They outlive their node, and use none of its room.
	DriverWebhook = "webhook"
)

const (
	maxSecurityGroups = 16
	maxImage          = 512
)

var (
	securityGroupPattern = newLazyPattern(`^[A-Za-z0-9][\w.-]{0,127}$`)
	imagePattern         = newLazyPattern(`^((?:[a-z0-9][a-z0-9.-]*:\d+/)?[a-z0-9]+(?:(?:[./]|__?|-+)[a-z0-9]+)*)(?::(\w[\w.-]{0,127}))?(?:@(sha256:[0-9a-f]{64}))?$`)
)

// Image is the reference of a container image. It has a tag, a digest, or both; the digest then decides.
type Image struct{ Name, Tag, Digest string }

// ParseImage reads NAME[:TAG][@DIGEST]. It refuses an image's bare id, which no list of allowed names could judge.
func ParseImage(text string) (Image, error) {
	m := imagePattern.regexp().FindStringSubmatch(text)
	if m == nil || m[1] == "sha256" || len(text) > maxImage {
		return Image{}, Errorf(Invalid, "image", "", "%.100q must be NAME, NAME:TAG or NAME@sha256:DIGEST, with the name in lower case", text)
	}
	if m[3] == "" {
		m[2] = cmp.Or(m[2], "latest")
	}
	return Image{Name: m[1], Tag: m[2], Digest: m[3]}, nil
}

// String returns the reference as text.
func (i Image) String() string {
	text := i.Name
	if i.Tag != "" {
		text += ":" + i.Tag
	}
	if i.Digest != "" {
		text += "@" + i.Digest
	}
	return text
}

// CheckDriver returns what a template asks of its driver in vain. It is no part of
// [Template.Validate], because older logs may hold any template with these drivers' names.
func CheckDriver(t *Template) error {
	var f fieldErrors
	check := t.CheckOrDefault()
	switch t.Driver {
	case "process":
		f.check(len(t.SecurityGroups) == 0, "securityGroups", "are for the drivers docker and webhook; a process has its node's network")
	case DriverDocker:
		f.check(t.Image != "" || t.Artifact != "", "image", "is required for the driver docker, unless the artifact is an archive of `docker save`")
		f.check(t.Command != SampleCommand, "command", "must be a program in the image, or be left out")
		networking := valueOr(t.Networking, Networking{})
		isPublished := check.Port == networking.Port || check.Port == networking.ContainerPort
		f.check(check.Port == 0 || isPublished, "healthCheck.port", "must be left out: a container publishes one port")
	case DriverWebhook:
		const noExec = "cannot be exec: no node can run a command on a machine"
		f.check(check.Type != CheckExec, "healthCheck.type", noExec)
		f.check(t.TrafficCheckOrDefault().Type != CheckExec, "trafficCheck.type", noExec)
		f.check(t.CatchUpCheckOrDefault().Type != CheckExec, "catchUpCheck.type", noExec)
		f.check(t.Artifact == "", "artifact", "does not reach a machine; use image or userData")
	}
	return f.err("template", t.Name)
}

// ChecksContainerPort reports whether the health check names the port inside the container, and not the node's.
// Nodes below [LevelApplications] would look for that port on the node.
func (t *Template) ChecksContainerPort() bool {
	if t.Driver != DriverDocker || t.HealthCheck == nil || t.Networking == nil {
		return false
	}

	port := t.HealthCheck.Port
	return port != 0 && port == t.Networking.ContainerPort && port != t.Networking.Port
}

func (f *fieldErrors) securityGroups(field string, names []string) {
	if len(names) > maxSecurityGroups {
		f.add(field, "has more than %d entries", maxSecurityGroups)
		return
	}
	for k, name := range names {
		f.check(securityGroupPattern.MatchString(name), field, "has %.64q; a name has up to 128 letters, digits, dots, dashes and underscores", name)
		f.check(!slices.Contains(names[:k], name), field, "has %.64q twice", name)
	}
}

// mayJoin keeps a token that is for some groups out of the networks of others.
func (tx *Tx) mayJoin(securityGroups []string) (err error) {
	for _, name := range securityGroups {
		err = cmp.Or(err, tx.mayTouch("security group", name))
	}
	return err
}

// IsMachine reports whether an instance runs at a provisioner. Its node only supervises it.
func (s *State) IsMachine(i *Instance) bool {
	t, err := s.TemplateAt(i.Template, i.Version)
	return err == nil && t.Driver == DriverWebhook && s.Level() >= LevelDeployments
}

// handOverMachines gives each living machine whose node is leaving, is not ready, or has lost the driver to a
// ready node with the driver: one in its zone first, then the one with the fewest instances. Without such a node it stays.
func (tx *Tx) handOverMachines(leaving string) {
	var heirs []*Node
	load := map[string]int{}
	for name, n := range tx.Nodes.All() {
		if name != leaving && n.State == NodeStateReady && slices.Contains(n.Drivers, DriverWebhook) {
			heirs, load[name] = append(heirs, n), 0
		}
	}
	if len(heirs) == 0 {
		return
	}
	var stranded []*Instance
	for _, i := range tx.Instances.All() {
		switch _, supervised := load[i.Node]; {
		case i.State.Terminal():
		case supervised:
			load[i.Node]++
		case tx.IsMachine(i):
			stranded = append(stranded, i)
		}
	}
	for _, i := range stranded {
		near := slices.DeleteFunc(slices.Clone(heirs), func(n *Node) bool { return n.Zone != i.Zone })
		if len(near) == 0 {
			near = heirs
		}
		heir := slices.MinFunc(near, func(a, b *Node) int { return cmp.Compare(load[a.Name], load[b.Name]) })
		load[heir.Name]++
		tx.edit(&tx.State.Instances, i, func(i *Instance) { i.Node = heir.Name })
	}
}
