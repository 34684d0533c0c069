package fsm

import (
	"cmp"
	"maps"
	"slices"
)

// CopySource marks the volumes of a copy: a group that has the data of a backup beside the live group, and is
// isolated from everything else (ADR 74). Its template has its name.
type CopySource struct {
	// Group is the group that was saved, and Backup is the ID of the backup.
	Group  string `json:"group"`
	Backup string `json:"backup"`
	// Drill is true if the copy is deleted as soon as it is loaded.
	Drill bool `json:"drill,omitempty"`
}

// IsCopy reports whether a group was made by [CreateCopy].
func (s *State) IsCopy(group string) bool {
	vs, exists := s.VolumeSets.Get(group)
	return exists && vs.CopyOf != nil
}

// unreachableHost is the address of a copy's links. Without one, a program might fall back to localhost.
const unreachableHost = "isolated.invalid"

// CreateCopy creates a group from the template of a backup, with new volumes that await their load. Only that
// template's program is kept: the copy gets no traffic, and nothing that leads to other groups. If the load is rolled
// back, the copy is deleted.
type CreateCopy struct {
	// Load names the new group, and says how it is loaded.
	Load    PlannedLoad `json:"load"`
	Attempt string      `json:"attempt"`
	Backup  string      `json:"backup"`
	// Group and Template are as the backup has them.
	Group    Group    `json:"group"`
	Template Template `json:"template"`
	// Secrets are the backup's values of the template's secrets, each named COPY/SECRET, which no user can write or
	// refer to. If the login of the registry is not among them, the live one is used.
	Secrets []PutSecret `json:"secrets,omitempty"`
	// Node gets the volumes.
	Node  string `json:"node"`
	Drill bool   `json:"drill,omitempty"`
	// Unisolated is the user's consent to a driver that cannot take the network away.
	Unisolated bool `json:"unisolated,omitempty"`
}

// Name implements [Command].
func (CreateCopy) Name() string { return "CreateCopy" }

// Apply implements [Command]; its value is the [*VolumeSet].
func (c CreateCopy) Apply(tx *Tx) (any, error) {
	name := c.Load.Group
	if err := cmp.Or(c.check(tx.State), tx.mayTouch("group", "")); err != nil {
		return nil, err
	}
	if err := c.putTemplate(tx); err != nil {
		return nil, err
	}

	// At size 0, its first rollout ends at once, and does not judge the instances of the load.
	g, err := PutGroup{Group: Group{
		Name: name, Template: name, MaxSize: 1, Zones: c.Group.Zones, NodeLabels: c.Group.NodeLabels, Backup: GroupBackup{Method: BackupExcluded},
		ImageUser: c.Group.ImageUser,
	}, AdoptData: true}.put(tx) // check has refused kept volumes, and a copy has no durable keys
	if err != nil {
		return nil, err
	}
	if g, err = tx.setDesired(g, nil, 1, "it is a copy of group "+c.Group.Name, ""); err != nil {
		return nil, err
	}
	if err := cmp.Or(tx.CheckLoadableAs(name, c.Load.Files), tx.checkCopyNode(g, c.Node)); err != nil {
		return nil, err
	}

	plan := tx.planLoad(c.Attempt, c.Load)
	plan.node, plan.replaced = c.Node, nil
	vs := tx.beginLoad(name, c.Backup, plan).clone()
	vs.CopyOf = &CopySource{Group: c.Group.Name, Backup: c.Backup, Drill: c.Drill}
	vs.Load.Deadline = tx.Meta.Time.Add(loadLease)
	return tx.storeVolumes(vs), nil
}

func (c CreateCopy) check(s *State) error {
	name := c.Load.Group

	var f fieldErrors
	f.name("name", name)
	f.name("group.name", c.Group.Name)
	f.check(c.Attempt != "" && c.Backup != "", "backup", "is required, with an attempt")
	if err := f.err("copy", name); err != nil {
		return err
	}

	vs, hasVolumes := s.VolumeSets.Get(name)
	isKept := func(c VolumeCopy) bool { return !c.Deleting }
	switch {
	case s.Groups.Has(name):
		return errNameTaken("group", name)
	case s.Templates.Has(name):
		return errNameTaken("template", name)
	case hasVolumes && (len(vs.Volumes) > 0 || slices.ContainsFunc(vs.Copies, isKept)):
		return errNameTaken("volume of group", name)
	case c.Template.Driver != DriverDocker && !c.Unisolated:
		return Errorf(Conflict, "group", c.Group.Name, "is no container, so its copy cannot be cut off from the network").
			WithHint("it has the backup's secrets, and its commands reach LIVE databases at the internal ports of 127.0.0.1; " +
				"if they and its health check use only $PORT and $PACELINE_VOLUMES, add --allow-unisolated")
	}
	return nil
}

// checkCopyNode refuses a node that cannot start a copy now: its volumes would wait there in vain.
func (s *State) checkCopyNode(g *Group, node string) error {
	n, exists := s.Nodes.Get(node)
	if !exists || n.State != NodeStateReady {
		return Errorf(Conflict, "node", short(node), "is not ready to run a copy")
	}

	t, _ := s.TemplateAt(g.Template, g.Version)
	if obstacle := cmp.Or(s.RunObstacle(g, g.Release(), n), s.launchObstacle(g, n), s.ArtifactObstacle(n, t)); obstacle != "" {
		return Errorf(Conflict, "node", node, "cannot run the copy: %s", obstacle)
	}
	return s.checkNotBeingRemoved(node)
}

func errNameTaken(noun, name string) error {
	return Errorf(Conflict, noun, name, "already exists").WithHint("choose another name for the copy")
}

// putTemplate writes the copy's template and secrets.
func (c CreateCopy) putTemplate(tx *Tx) error {
	t := isolatedTemplate(&c.Group, &c.Template)
	t.Name, t.Version, t.CreatedAt = c.Load.Group, 1, tx.Meta.Time
	if err := cmp.Or(t.validateAt(tx.Level()), tx.useArtifact(t)); err != nil {
		return err
	}

	t.CopyOf = c.Group.Name
	own := func(secret string) string { return t.Name + "/" + secret }
	for _, s := range c.Secrets {
		if !slices.ContainsFunc(t.secretNames(), func(name string) bool { return own(name) == s.Secret }) {
			return Errorf(Invalid, "secret", short(s.Secret), "is not one of copy %s", t.Name)
		}
		if _, err := s.store(tx); err != nil {
			return err
		}
	}

	for _, as := range sortedKeys(t.Secrets) {
		use := t.Secrets[as]
		use.Secret = own(use.Secret)
		t.Secrets[as] = use
	}
	if tx.Secrets.Has(own(t.RegistrySecret)) {
		t.RegistrySecret = own(t.RegistrySecret)
	}

	tx.put(&tx.State.Templates, t)
	return tx.checkLaunchable(Release{Template: t.Name, Version: t.Version})
}

// isolatedTemplate returns a group's template without all that connects it to other groups.
func isolatedTemplate(g *Group, saved *Template) *Template {
	t := *saved
	t.RunFirst, t.Links, t.SecurityGroups, t.Networking = nil, nil, nil, nil
	t.Secrets = maps.Clone(saved.Secrets)
	t.HealthCheck = isolatedCheck(g, saved)
	t.TrafficCheck, t.CatchUpCheck = nil, nil

	t.Volumes = slices.DeleteFunc(slices.Clone(saved.Volumes), VolumeMount.IsGuest) // they would be the live ones
	for k := range t.Volumes {
		t.Volumes[k].Shared, t.Volumes[k].Seed = false, ""
	}

	networking := valueOr(saved.Networking, Networking{})
	if port := cmp.Or(networking.ContainerPort, networking.Port); port != 0 && t.Driver == DriverDocker {
		t.Networking = &Networking{ContainerPort: port}
	}

	if len(saved.Links) > 0 {
		t.Environment = map[string]string{}
		maps.Copy(t.Environment, saved.Environment)
	}
	for _, l := range saved.Links {
		t.Environment[l.Prefix()+hostSuffix] = unreachableHost
		t.Environment[l.Prefix()+portSuffix] = "1"

		url := l.Prefix() + urlSuffix
		_, isSet := t.Environment[url]
		if _, isSecret := t.Secrets[url]; !isSet && !isSecret {
			t.Environment[url] = "http://" + unreachableHost + ":1"
		}
	}
	return &t
}

// isolatedCheck returns a health check that does not depend on a port of the live group, or nil.
func isolatedCheck(g *Group, t *Template) *HealthCheck {
	c := g.Check(t)
	fixedPort := valueOr(t.Networking, Networking{}).Port
	triesOwnPort := slices.Contains([]string{CheckHTTP, CheckTCP, CheckGRPC}, c.Type) && (c.Port == 0 || c.Port == fixedPort)

	// A process that ignores $PORT must fail before a restore command sends its data to the fixed port.
	mayIgnorePort := fixedPort != 0 && t.Driver != DriverDocker
	switch {
	case triesOwnPort:
		c.Port = 0
		return &c
	case mayIgnorePort, c.Port != 0, c.Type == CheckTTL && g.Service != nil:
		return &HealthCheck{Type: CheckTCP, Grace: c.Grace}
	case c.Type == CheckExec:
		return &c
	}
	return nil // a copy has no token to send heartbeats with
}

// deleteCopy ends the load of a copy whose set the caller owns, and has its group drained and removed.
func (tx *Tx) deleteCopy(vs *VolumeSet) (*VolumeSet, error) {
	tx.endLoadRun(vs.Group, "its copy is deleted")
	if _, err := (DeleteGroup{Group: vs.Group}).Apply(tx); err != nil {
		return nil, err
	}

	vs.Loading, vs.Load = "", nil
	return tx.storeVolumes(vs), nil
}

// removeCopy follows the removal of a copy's group.
func (tx *Tx) removeCopy(name string) {
	tx.del(&tx.State.Templates, name)
	tx.delPrefix(&tx.State.Secrets, name+"/")
	tx.deleteCopyVolumes(name)
}

// deleteCopyVolumes has the nodes delete the directories of a copy, so that no other group can get them.
func (tx *Tx) deleteCopyVolumes(name string) {
	old, _ := tx.VolumeSets.Get(name)
	vs := old.clone()

	vs.dropMove("the partial copy of a move", true, tx.Meta.Time)
	for _, v := range vs.Volumes {
		vs.retire(v, "its group was a copy from a backup", true, tx.Meta.Time)
	}

	left := &VolumeSet{Group: name, Template: name, LastGeneration: vs.LastGeneration}
	for _, c := range vs.Copies {
		if tx.Nodes.Has(c.Node) { // no report will come from a node that has left
			c.Deleting = true
			left.Copies = append(left.Copies, c)
		}
	}
	tx.storeVolumes(left)
}

// copies returns the names of all copies.
func (s *State) copies() (names []string) {
	for name, vs := range s.VolumeSets.All() {
		if vs.CopyOf != nil {
			names = append(names, name)
		}
	}
	return names
}

// WithoutCopies returns the state as it would be without the groups that [CreateCopy] has made. It is what backups
// save, and what is checked for problems.
func (s *State) WithoutCopies() *State {
	copies := s.copies()
	if len(copies) == 0 {
		return s
	}

	tx := &Tx{State: s.fork(), Meta: Meta{Time: s.time}}
	for _, name := range copies {
		g, _ := tx.Groups.Get(name)
		tx.removeGroup(g)
		tx.del(&tx.State.VolumeSets, name)
		tx.del(&tx.State.ServiceIndexes, name)
	}

	tx.State.revision = s.revision
	return tx.State
}
