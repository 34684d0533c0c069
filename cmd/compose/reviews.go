package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// An old checkout, a laptop's .env or another repository in a directory of the same name can ask for each of the
// changes here without anybody meaning it. So they are applied only with the hash of their plan.

func (t *translation) review(format string, args ...any) {
	if reason := fmt.Sprintf(format, args...); !slices.Contains(t.result.Reviews, reason) {
		t.result.Reviews = append(t.result.Reviews, reason)
	}
}

func (t *translation) findReviews() {
	for _, s := range t.services {
		t.reviewSecrets(s)
		if old := t.facts.Groups[s.group.Name]; old != nil {
			t.reviewPorts(s, old.Service)
			t.reviewEmptyRules(s, old.Service)
			t.reviewPasswords(s, t.runningTemplate(s))
			t.reviewImage(s, t.runningTemplate(s))
			t.reviewUser(s, t.runningTemplate(s))
		}
	}

	for _, ref := range t.result.Leftovers {
		if ref.Kind == fsm.KindGroup && !t.isNamed {
			t.review("group %s is not in these files, and %s", ref.Name, unnamed)
		}
	}

	for _, r := range t.result.Resources {
		if r.Kind == fsm.KindBackupSchedule && !slices.Contains(t.facts.Resources, r.Ref) && t.hasOtherProjects() {
			t.review("backup schedule %s would also save the data of other projects", r.Name)
		}
	}
}

const unnamed = "the project is named only by its directory; if it is another project, add name: to the file"

func (t *translation) reviewPorts(s *service, old *fsm.Service) {
	if s.group.Service == nil {
		return
	}

	// A node sees a listener that is new, but not one whose template has another main port.
	mainOf := func(template *fsm.Template) int { return cmp.Or(template.Networking, &fsm.Networking{}).ContainerPort }
	isMoved := mainOf(t.runningTemplate(s)) != mainOf(&s.template)

	if isMoved && old != nil && !s.group.Service.IsInternal() {
		t.review("port %d of group %s would become public", mainOf(&s.template), s.group.Name)
	}
	for _, l := range s.group.Service.Listeners {
		if l.Port != 0 && (old == nil || !slices.Contains(old.Listeners, l)) {
			t.review("group %s would get the public port %d", s.group.Name, l.Port)
		}
	}
}

// reviewEmptyRules stops an unset variable or a blank key from removing a rule of a site. The library reads a blank
// key as null. Access rules need no check here, because the plan asks for a review whenever one is removed.
func (t *translation) reviewEmptyRules(s *service, old *fsm.Service) {
	written, running := s.extension.written.object("group").object("service"), fieldsOf(old)
	for _, key := range []string{"canonicalHost", "limits", "pathPrefix"} {
		value, isWritten := written[key]
		if isWritten && (value == nil || value == "") && running[key] != nil {
			t.review("group %s would lose its service.%s, which is empty in x-paceline; check that this is the cluster's .env, or remove the key", s.group.Name, key)
		}
	}
}

// reviewPasswords judges the variables that the cluster has in plain text. The node compares those that are secrets.
func (t *translation) reviewPasswords(s *service, old *fsm.Template) {
	lacksFile := slices.ContainsFunc(s.EnvFiles, func(file types.EnvFile) bool { return t.paths[file.Path].kind == pathAbsent })
	for _, name := range slices.Sorted(maps.Keys(old.Environment)) {
		before := old.Environment[name]
		after, isSet := s.template.Environment[name]
		if password, isMoved := s.passwords[name]; isMoved {
			after, isSet = password, true
		}
		_, isDeclared := s.Environment[name]

		isFallback := t.fallbacks[after] || t.fallbacks[name+"="+after] || len(t.unset) > 0 || (!isSet && (isDeclared || lacksFile))
		if before != "" && before != after && (mayHoldPassword(name, before) || isFallback) {
			t.review("the variable %s of group %s would change; check that this is the cluster's .env", name, s.group.Name)
		}
	}

	isFallback := func(word string) bool { return t.fallbacks[word] }
	command := func(template *fsm.Template) string {
		words := template.Args
		if template.Container != nil {
			words = slices.Concat(template.Container.Entrypoint, words)
		}
		return strings.Join(words, " ")
	}
	if before := command(old); before != command(&s.template) && (mayHoldPassword(before, before) || len(t.unset) > 0 || slices.ContainsFunc(s.template.Args, isFallback)) {
		t.review("the command of group %s would change, and may hold a password; check that this is the cluster's .env", s.group.Name)
	}
}

func (t *translation) reviewImage(s *service, old *fsm.Template) {
	switch {
	case old.Artifact != "" && s.template.Image != "":
		t.review("group %s was built, and would run %s from a registry", s.group.Name, s.Image)
	case !t.isNamed && len(old.Volumes) > 0 && old.Artifact == "" && deploy.RepositoryOf(old.Image) != deploy.RepositoryOf(s.template.Image):
		t.review("another image would get the volumes of group %s, and %s", s.group.Name, unnamed)
	}
}

// reviewUser stops a service from writing files as root, say, only because ${UID} is not set.
func (t *translation) reviewUser(s *service, old *fsm.Template) {
	isFallback := len(t.unset) > 0 || t.fallbacks[s.User]
	if isFallback && old.ContainerOrDefault().User != s.template.ContainerOrDefault().User {
		t.review("the user of group %s would change; check that this is the cluster's .env", s.group.Name)
	}
}

// reviewSecrets looks for a secret that is new to the project, and may be another's.
func (t *translation) reviewSecrets(s *service) {
	for _, secret := range secretsOf(&s.template) {
		isOurs, isOthers := false, false
		for name, template := range t.facts.Templates {
			group := t.facts.Groups[name]
			isMember := name == s.template.Name || (group != nil && group.Project == t.Name)
			isUsed := slices.Contains(secretsOf(template), secret)
			isOurs, isOthers = isOurs || (isUsed && isMember), isOthers || (isUsed && !isMember)
		}

		// One that the project defines is ours, unless the names are the same by chance.
		isDefined := slices.ContainsFunc(t.result.Secrets, func(own Secret) bool { return own.Name == secret })
		if !isOurs && (isOthers || (!isDefined && t.hasOtherProjects())) {
			t.review("group %s would get the secret %s, which may be another project's", s.group.Name, secret)
		}
	}
}

func secretsOf(template *fsm.Template) (names []string) {
	for _, key := range slices.Sorted(maps.Keys(template.Secrets)) {
		names = append(names, template.Secrets[key].Secret)
	}
	if template.RegistrySecret != "" {
		names = append(names, template.RegistrySecret)
	}
	return names
}

func (t *translation) hasOtherProjects() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(t.facts.Groups)), func(g *fsm.Group) bool { return g.Project != t.Name })
}
