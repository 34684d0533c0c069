package compose

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Resource is a document of Paceline's own files.
type Resource struct {
	// Ref has its kind, and its name as in a plan.
	fsm.Ref
	// Source is the key from which it comes.
	Source Place
	// Fields are the body of its PUT.
	Fields map[string]any
}

// validator is a resource of fsm.
type validator interface{ Validate() error }

func (t *translation) addResources() {
	for _, s := range t.services {
		t.addService(s)
	}

	if t.facts.IsRestricted && (len(t.extension.Backups) > 0 || t.extension.ACME != nil) {
		t.note(t.documents.at(extensionKey), "x-paceline.backups and x-paceline.acme are left out, because they need an admin's token")
		return
	}

	for _, name := range slices.Sorted(maps.Keys(t.extension.Backups)) {
		t.note(t.documents.at(extensionKey, "backups", name), "a backup schedule saves the whole cluster, not only this project")
		schedule := t.extension.written.object("backups").object(name)
		schedule = fields{}.merge(schedule).merge(fields{"name": t.Name + "-" + name})
		if secret := t.extension.Backups[name].S3.Secret; secret != "" {
			schedule.object("s3")["secret"] = t.secretNamed(secret)
		}
		t.add(fsm.KindBackupSchedule, t.Name+"-"+name, t.documents.at(extensionKey, "backups", name), schedule, new(fsm.BackupSchedule))
	}

	if t.extension.ACME != nil {
		settings := fields{"directory": client.LetsEncrypt}.merge(t.extension.written.object("acme"))
		t.add(fsm.KindACME, "cluster", t.documents.at(extensionKey, "acme"), settings, new(describedACME))
	}
}

func (t *translation) addService(s *service) {
	name, written := s.group.Name, s.extension.written

	// Any service, even an empty one, is public unless it says otherwise.
	if s.group.Service == nil && written.object("group")["service"] != nil {
		t.refuse(t.at(s, extensionKey, "group", "service"), "give it ports or x-paceline.hosts", "service %s publishes no port, so x-paceline.group.service cannot apply", s.Name)
	}

	t.addDurableKeys(s)

	template, group := fsm.Template{}, fsm.Group{Desired: s.group.MinSize}
	templateFields := fieldsOf(s.template).merge(written.object("template"))
	t.movePasswords(s, templateFields)
	t.add(fsm.KindTemplate, name, t.at(s), templateFields, &template)
	t.add(fsm.KindGroup, name, t.at(s), fieldsOf(s.group).merge(written.object("group")), &group)
	s.template, s.group = template, group // reviews judge what is applied

	for _, policy := range slices.Sorted(maps.Keys(s.extension.Policies)) {
		f := fields{}.merge(written.object("policies").object(policy)).merge(fields{"group": name, "name": policy})
		t.add(fsm.KindPolicy, name+"/"+policy, t.at(s, extensionKey, "policies", policy), f, new(describedPolicy))
	}
	for _, cron := range slices.Sorted(maps.Keys(s.extension.Crons)) {
		f := fields{}.merge(written.object("crons").object(cron)).merge(fields{"group": name, "name": cron})
		t.add(fsm.KindCron, name+"/"+cron, t.at(s, extensionKey, "crons", cron), f, new(fsm.Cron))
	}
}

// add validates a resource, and puts it into the result. It is decoded into empty, a value of its type.
func (t *translation) add(kind, name string, at Place, f fields, empty validator) {
	err := f.decode(empty)
	if err == nil {
		err = empty.Validate()
	}
	if template, isTemplate := empty.(*fsm.Template); isTemplate && err == nil {
		err = fsm.CheckDriver(template)
	}
	if err == nil {
		t.result.Resources = append(t.result.Resources, Resource{Kind: kind, Name: name, Source: at, Fields: f})
		return
	}

	const remedy = "change the key from which it comes"
	invalid, hasFields := errors.AsType[*fsm.Error](err)
	if !hasFields || len(invalid.Fields) == 0 {
		t.refuse(at, remedy, "%v", err)
		return
	}
	for _, field := range invalid.Fields {
		t.refuse(t.placeOfField(name, field.Field, at), remedy, "%s %s: %s %s", kind, name, field.Field, field.Message)
	}
}

// placeOfField returns the key from which a field of a service's template or group comes.
func (t *translation) placeOfField(group, field string, otherwise Place) Place {
	k := slices.IndexFunc(t.services, func(s *service) bool { return s.group.Name == group })
	if k < 0 {
		return otherwise
	}

	for _, source := range [][2]string{
		{"args", "command"}, {"environment", "environment"}, {"healthCheck", "healthcheck"}, {"volumes", "volumes"}, {"files", "volumes"},
		{"secrets", "secrets"}, {"container.user", "user"}, {"container.hostname", "hostname"}, {"container.tmpfs", "tmpfs"},
		{"container.ulimits", "ulimits"}, {"container.entrypoint", "entrypoint"}, {"container.workingDir", "working_dir"}, {"container.ports", "ports"},
		{"service.listeners", "ports"}, {"service", extensionKey}, {"stop.signal", "stop_signal"}, {"stop.timeout", "stop_grace_period"},
		{"set", extensionKey}, {"trafficCheck", extensionKey}, {"catchUpCheck", extensionKey},
	} {
		if strings.HasPrefix(field, source[0]) {
			return t.at(t.services[k], source[1])
		}
	}
	return otherwise
}

// describedPolicy is a policy of a file, which may omit its periods.
type describedPolicy fsm.Policy

func (p describedPolicy) Validate() error {
	policy := fsm.Policy(p)
	if policy.IsStep() && policy.EvaluationPeriods == 0 {
		policy.EvaluationPeriods = 1
	}
	return policy.Validate()
}

// describedACME are the ACME settings of a file, which lack the key of their external account.
type describedACME fsm.ACMESettings

func (s describedACME) Validate() error {
	settings := fsm.ACMESettings(s)
	settings.EABKeyID = ""
	return settings.Validate()
}
