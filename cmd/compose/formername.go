package compose

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// Release 0.5.0 read only the project's .env, or the files of --env-file. Another env file can give a project another name, under
// which an up would start a second copy with empty volumes.

// formerName returns the name that release 0.5.0 gave a project in a directory. It is "" if that release read the same env files, or
// could not load the project.
func formerName(ctx context.Context, o Options, dir string) string {
	isChosenByShell := o.Environment[envFilesVariable] != "" || o.Environment[disableEnvFileVariable] != ""
	readsWorkingDir := o.IsFound && !isWorkingDir(dir)
	if o.Name != "" || len(o.EnvFiles) > 0 || (!isChosenByShell && !readsWorkingDir) {
		return ""
	}

	o.Environment = maps.Clone(o.Environment)
	delete(o.Environment, envFilesVariable)
	delete(o.Environment, disableEnvFileVariable)

	if o.IsFound { // the env files may also have set COMPOSE_FILE
		o.Files, _ = Find(o)
		o.IsFound = false
	}
	if len(o.Files) == 0 {
		return ""
	}

	former, err := load(ctx, o)
	if err != nil {
		return ""
	}
	return former.Name
}

// CheckName refuses a project that the cluster has only under its former name. It needs the Groups and Volumes of the facts.
func (p *Project) CheckName(facts Facts) error {
	if p.formerName == "" || p.isDeployedAs(p.Name, facts) || !p.isDeployedAs(p.formerName, facts) {
		return nil
	}

	remedy := "to keep its services and volumes, add --project-name " + p.formerName + "; for a second project with empty volumes, add --project-name " + p.Name
	return refusal(p.file, remedy, "the env files name this project %s, but the cluster has it as %s", p.Name, p.formerName)
}

// isDeployedAs reports whether the cluster has a project of a name, or the volumes that a down has left of these services.
func (p *Project) isDeployedAs(name string, facts Facts) bool {
	for _, g := range facts.Groups {
		if g.Project == name {
			return true
		}
	}
	return slices.ContainsFunc(p.Services(), func(s Service) bool { return len(facts.Volumes[name+strings.TrimPrefix(s.Group, p.Name)]) > 0 })
}
