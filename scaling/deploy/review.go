package deploy

import (
	"maps"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// The fields of [fsm.PlanItem.Drops] that only a folder's deploy asks about. A name follows the first two.
const (
	prefixVariable      = "template.environment."
	prefixSecret        = "template.secrets."
	fieldRegistrySecret = "template.registrySecret"
)

// prefixSecretVariable and a name are in [fsm.PlanItem.Drops] for a variable whose secret belongs to the template. Every apply
// asks about it, because a missing .env or an old client removes it.
const prefixSecretVariable = "template.secretVariables."

// ReasonToReview says why a change may only be applied with the hash of its plan, or "". An old file can ask
// for each of these changes without anybody meaning it.
func ReasonToReview(i fsm.PlanItem) string {
	return reasonToReview(i, Dangers(i))
}

// ReasonToReviewFolder is [ReasonToReview] for a folder's deploy. It adds the variables and secrets that a group loses,
// because flags have often set them, and the folder's file then lacks them.
func ReasonToReviewFolder(i fsm.PlanItem) string {
	dangers := Dangers(i)
	for _, field := range i.Drops {
		if name, isVariable := strings.CutPrefix(field, prefixVariable); isVariable {
			dangers = append(dangers, Danger{field, "lose", "the variable " + name})
		}
		if name, isSecret := strings.CutPrefix(field, prefixSecret); isSecret {
			dangers = append(dangers, Danger{field, "lose", "the secret " + name})
		}
		if field == fieldRegistrySecret {
			dangers = append(dangers, Danger{field, "lose", "its registrySecret"})
		}
	}
	return reasonToReview(i, dangers)
}

func reasonToReview(i fsm.PlanItem, dangers []Danger) string {
	var reasons []string
	if len(dangers) > 0 {
		reasons = append(reasons, Describe(i.Ref, dangers))
	}
	if i.Retries {
		reasons = append(reasons, "group "+i.Name+" would get a version that was rolled back; fix its template, or pin the group with the version field")
	}
	return strings.Join(reasons, "; ")
}

// Describe returns one clause about the dangers of a resource, such as "group web would lose HTTPS, its turns".
func Describe(r fsm.Ref, dangers []Danger) string {
	objects := map[string][]string{}
	for _, d := range dangers {
		objects[d.Verb] = append(objects[d.Verb], d.Object)
	}

	var effects []string
	for _, verb := range slices.Sorted(maps.Keys(objects)) {
		effects = append(effects, verb+" "+strings.Join(objects[verb], ", "))
	}

	subject := r.Kind + " " + r.Name
	if r.Kind == fsm.KindACME { // there is only one
		subject = "the ACME configuration"
	}
	return subject + " would " + strings.Join(effects, ", and ")
}

// Drops returns the fields that a previewed group or secret loses although its item's changes cannot show it. It compares the
// next version with the one that the group runs, which need not be its template's newest.
func Drops(before *fsm.State, i *fsm.PlanItem) (fields []string) {
	if i.Kind == fsm.KindSecret && i.Result == fsm.PlanChanged && !isLeftOver(before, i.Name) {
		return []string{fsm.FieldSecretValue}
	}

	old, exists := before.Groups.Get(i.Name)
	next := i.PlannedGroup()
	if !exists || next == nil {
		return nil
	}

	if old.Service != nil && next.Service == nil {
		fields = append(fields, fieldService)
	}

	// The data outlives its route and does not record its key, so a route that returns counts as a new key.
	_, hasData := before.DurableData(i.Name)
	was, is := old.EffectiveShardKey(), next.EffectiveShardKey()
	hasNewKey := is != "" && is != was
	if hasData && hasNewKey {
		fields = append(fields, fieldShardKey)
	}

	if running, err := before.TemplateAt(old.Template, old.Version); err == nil {
		fields = append(fields, templateDrops(running, i.GroupTemplate())...)
	}
	return fields
}

// isLeftOver reports whether a secret belongs to a template that has neither a group nor data any more, as after
// `compose down -v`. Nothing depends on its value.
func isLeftOver(s *fsm.State, secret string) bool {
	for name, t := range s.Templates.All() {
		if !t.OwnsSecret(secret) {
			continue
		}

		volumes, hasVolumes := s.VolumeSets.Get(name)
		hasData := hasVolumes && len(volumes.Volumes) > 0
		return !hasData && !s.Groups.Has(name) && len(s.UsersOfSecret(secret)) == 0
	}
	return false
}

// templateDrops returns the part of [Drops] that a group loses by changing from one template version to another.
func templateDrops(running, next *fsm.Template) (fields []string) {
	for _, name := range slices.Sorted(maps.Keys(running.Environment)) {
		_, isVariable := next.Environment[name]
		_, isSecret := next.Secrets[name]
		if !isVariable && !isSecret {
			fields = append(fields, prefixVariable+name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(running.Secrets)) {
		switch _, isSecret := next.Secrets[name]; {
		case isSecret:
		case running.HasSecretVariable(name):
			fields = append(fields, prefixSecretVariable+name)
		default:
			fields = append(fields, prefixSecret+name)
		}
	}

	if running.RegistrySecret != "" && next.RegistrySecret == "" {
		fields = append(fields, fieldRegistrySecret)
	}
	if running.Turns && !next.Turns { // clients could then forge them
		fields = append(fields, FieldTurns)
	}
	return fields
}
