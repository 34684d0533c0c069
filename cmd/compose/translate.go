package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/pacelinehq/paceline/fsm"
)

// Facts are what a translation knows beside the files. The zero value is an empty cluster, and no known image.
type Facts struct {
	// Groups and Templates are those of the cluster, by name.
	Groups    map[string]*fsm.Group
	Templates map[string]*fsm.Template
	// Resources are all of the cluster that files can describe.
	Resources []fsm.Ref
	// Volumes has the names of each group's volumes, also of a group that was deleted.
	Volumes map[string][]string
	// IsRestricted is true if the token is not an admin's.
	IsRestricted bool
	// KeepsPlainPasswords is true if the cluster cannot store secrets in an apply.
	KeepsPlainPasswords bool
	// RootlessNode is one of the nodes with Docker that let no container run as root; empty if none is known.
	RootlessNode string
	// Pull resolves tags again, instead of keeping the digests that the cluster has.
	Pull bool
	// EmptyArtifact is the digest of the artifact that has only an [EmptyFile].
	EmptyArtifact string
	// ImageVolumes has the paths that an image declares as VOLUME, by its name or the ID of its [Upload].
	ImageVolumes map[string][]string
	// Unpushed is true for the images that the user's Docker has, but not from a registry.
	Unpushed map[string]bool
	// UnmountedVolumes has, by group, the VOLUME paths that the nodes have found in the image of an earlier
	// translation. It lacks a group whose image no node has.
	UnmountedVolumes map[string][]string
	// Created are the groups that an earlier round of the same apply has created, and that found no volume with data.
	Created []string
}

// Result is a project as Paceline's resources.
type Result struct {
	Resources []Resource
	// Uploads are the artifacts that the resources need.
	Uploads []Upload
	// Secrets are those whose values the project has.
	Secrets []Secret
	// Pulled are the groups for which [Facts.UnmountedVolumes] matters.
	Pulled []string
	// Leftovers are the project's resources in the cluster that its files no longer describe.
	Leftovers []fsm.Ref
	// Held are the stopped groups of a [Selection] that its resources keep stopped. The caller starts them after the apply.
	Held []string
	// Remounted are the groups whose mounts in the cluster may come from other local paths than those in the files.
	Remounted []string
	// Reviews are the reasons why it may be applied only with the hash of its plan.
	Reviews []string
	// Notes name every difference from Docker Compose.
	Notes []Message
}

// service is a Compose service, and what it becomes.
type service struct {
	types.ServiceConfig
	// suffix follows the project in the name of its group.
	suffix    string
	extension serviceExtension
	// isTask is true if it runs to its end, once for each version.
	isTask   bool
	template fsm.Template
	group    fsm.Group
	// passwords are the variables that have become secrets, with their values.
	passwords map[string]string
}

// translation is one call of [Translate].
type translation struct {
	*Project
	facts     Facts
	extension projectExtension
	// services are in an order in which they can start.
	services []*service

	result          Result
	notes, refusals messages
}

// Translate returns the resources of a project, all of them valid. An error is a [*Refusal].
func Translate(p *Project, facts Facts) (*Result, error) {
	if err := p.CheckName(facts); err != nil {
		return nil, err
	}

	result, err := translate(p, facts)
	if err != nil && len(p.namedServices()) > 0 {
		return translate(p.withoutUnusedServices(facts), facts)
	}
	return result, err
}

func translate(p *Project, facts Facts) (*Result, error) {
	t := &translation{Project: p, facts: facts, notes: slices.Clone(p.notes)}

	t.judgeKeys()
	t.readProjectExtension()
	t.addServices()
	t.orderServices()
	for _, s := range t.services {
		t.setImage(s)
		t.setContainer(s)
		t.setLimits(s)
		t.setCheck(s)
		t.setSize(s)
		t.requireVolumes(s)
		t.setDependencies(s)
		t.setPorts(s)
		t.setUpdate(s)
		t.setCompletion(s)
		t.mountConfigs(s)
		t.mountSecrets(s)
	}
	t.setAliases()
	t.openAllPorts()
	t.checkPublishedPorts()
	t.mountVolumes()
	t.checkBuiltReplicas()
	t.labelMountSources()
	t.notePrivateUploads()
	t.noteProject()
	t.noteDefaults()

	if len(t.refusals) == 0 { // or validation would repeat them in other words
		t.addResources()
	}
	if len(t.refusals) > 0 {
		return nil, &Refusal{Reasons: t.refusals.sorted()}
	}

	t.findLeftovers()
	t.applySelection()
	t.findReviews()
	t.result.Notes = t.notes.sorted()
	return &t.result, nil
}

func (t *translation) note(at Place, format string, args ...any) {
	t.notes.add(at, Message{Text: fmt.Sprintf(format, args...)})
}

// explain adds a general note.
func (t *translation) explain(at Place, text string) {
	t.notes.add(at, Message{Text: text, Kind: GeneralNote})
}

// introduce adds a note that a user needs only once. It is specific if it is news for this project, and otherwise general.
func (t *translation) introduce(isNews bool, at Place, text string) {
	t.notes.add(at, Message{Text: text, Kind: kindIf(isNews, SpecificNote)})
}

func kindIf(isNews bool, kind NoteKind) NoteKind {
	if isNews {
		return kind
	}
	return GeneralNote
}

// warn adds a warning about access.
func (t *translation) warn(at Place, format string, args ...any) {
	t.notes.add(at, Message{Text: fmt.Sprintf(format, args...), Kind: AccessWarning})
}

// isNew reports whether no up has created a service yet. The empty group of a one-off run does not count.
func (t *translation) isNew(s *service) bool {
	g := t.facts.Groups[s.group.Name]
	return g == nil || (!HasSize(g) && !IsStopped(g) && !t.runningTemplate(s).IsJob())
}

// knownTemplate returns the template whose notes the user has seen; an empty one for a new service.
func (t *translation) knownTemplate(s *service) *fsm.Template {
	if t.isNew(s) {
		return &fsm.Template{}
	}
	return t.runningTemplate(s)
}

func (t *translation) refuse(at Place, remedy, format string, args ...any) {
	t.refusals.add(at, Message{Text: fmt.Sprintf(format, args...), Remedy: remedy})
}

// at returns where a key of a service is written.
func (t *translation) at(s *service, path ...string) Place {
	return t.documents.at(append([]string{"services", s.Name}, path...)...)
}

// service returns the service of a name, or nil if it is not active.
func (t *translation) service(name string) *service {
	k := slices.IndexFunc(t.services, func(s *service) bool { return s.Name == name })
	if k < 0 {
		return nil
	}
	return t.services[k]
}

// addServices names the group of each service.
func (t *translation) addServices() {
	if len(t.model.Services) == 0 {
		t.refuse(t.documents.at("services"), "add one, or select a profile with --profile", "the project has no active service")
	}

	for _, name := range slices.Sorted(maps.Keys(cmp.Or(t.selection, &Selection{}).Scale)) {
		if _, isActive := t.model.Services[name]; !isActive {
			t.refuse(t.file, "name it after up, or select its profile", "--scale names service %s, which is not active", name)
		}
	}

	taken := map[string]string{}
	for _, name := range t.model.ServiceNames() {
		s := &service{ServiceConfig: t.model.Services[name]}
		t.readServiceExtension(s)

		s.suffix = fsm.Slug(s.Name)
		if s.extension.Name != "" {
			s.suffix = s.extension.Name
		}
		group := t.Name + "-" + s.suffix

		const rename = "choose another with x-paceline.name, or another --project-name"
		existing := t.facts.Groups[group]
		switch {
		case !fsm.ValidName(group):
			t.refuse(t.at(s), rename, "%q is not the name of a group, which has at most 63 lower-case letters, digits and dashes", group)
		case taken[group] != "":
			t.refuse(t.at(s), rename, "the services %s and %s would both be the group %s", taken[group], name, group)
		case existing != nil && existing.Project != t.Name:
			t.refuse(t.at(s), rename, "the cluster has a group %s that does not belong to project %s", group, t.Name)
		case existing == nil && t.isOthersTemplate(group):
			t.refuse(t.at(s), rename, "the cluster has a template %s that does not belong to project %s", group, t.Name)
		}
		taken[group] = name

		s.template = fsm.Template{Name: group, Driver: fsm.DriverDocker, Backup: s.extension.Backup}
		s.group = fsm.Group{Name: group, Template: group, Project: t.Name}
		s.joinSet()
		t.services = append(t.services, s)
	}
}

// isOthersTemplate is false for the template that a deleted service has left.
func (t *translation) isOthersTemplate(name string) bool {
	template := t.facts.Templates[name]
	if template != nil && (template.Container == nil || !template.Container.NoPortVariable) {
		return true
	}
	return slices.ContainsFunc(slices.Collect(maps.Values(t.facts.Groups)), func(g *fsm.Group) bool { return g.Template == name })
}

// noteProject names the differences that concern all services.
func (t *translation) noteProject() {
	hasNew := slices.ContainsFunc(t.services, t.isNew)
	summary := "project " + t.Name + ": a container that crashes, fails its check or loses its node is replaced, and a replacement has none of the files that were written outside volumes"
	t.notes.add(t.file, Message{Text: summary, Kind: kindIf(hasNew, SummaryNote)})

	if len(t.unset) > 0 {
		t.note(t.file, "these variables are not set, and count as empty: %s", strings.Join(t.unset, ", "))
	}
	if len(t.model.WithoutUnnecessaryResources().Networks) > 1 {
		t.warn(t.documents.at("networks"), "networks do not separate services: each reaches all others of the project")
	}
}

// findLeftovers names what the files no longer describe. A service whose profile is off is none.
func (t *translation) findLeftovers() {
	var spared []string
	for _, s := range t.model.DisabledServices {
		spared = append(spared, t.groupOf(s))
	}

	for _, ref := range t.facts.Resources {
		group := t.facts.Groups[ref.Scope()]
		isOfGroup := slices.Contains([]string{fsm.KindGroup, fsm.KindTemplate, fsm.KindPolicy, fsm.KindCron}, ref.Kind) && group != nil && group.Project == t.Name
		isDescribed := slices.ContainsFunc(t.result.Resources, func(r Resource) bool { return r.Ref == ref })
		if ref.Kind == fsm.KindBackupSchedule && !isDescribed && strings.HasPrefix(ref.Name, t.Name+"-") {
			t.note(t.file, "backup schedule %s is not in these files, and keeps running; to end it: paceline backup schedule delete %s", ref.Name, ref.Name)
		}
		if isDescribed || !isOfGroup || slices.Contains(spared, group.Name) {
			continue
		}

		t.result.Leftovers = append(t.result.Leftovers, ref)
		switch {
		case ref.Kind == fsm.KindGroup && t.selection != nil:
			t.note(t.file, "group %s is no longer in these files; only --remove-orphans deletes it", ref.Name)
		case ref.Kind != fsm.KindTemplate:
			t.note(t.file, "%s %s is no longer in these files; only --prune deletes it", ref.Kind, ref.Name)
		}
	}
}
