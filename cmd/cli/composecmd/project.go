package composecmd

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

var errNoFile = &exit.UsageError{Text: "no compose.yaml or docker-compose.yml in this directory or above it", Hint: "change to the project's directory, or name its file with -f"}

// project is a Compose project as a cluster has it.
type project struct {
	out    *output.Printer
	client *client.Client

	name string
	// files is nil if only -p names the project.
	files   *compose.Project
	members []*member
	// deadline ends every wait for a service to start; zero without --wait-timeout.
	deadline time.Time
}

// member is a group of a project.
type member struct {
	*fsm.Group
	service string
	// isOrphan is true if the files no longer have the service.
	isOrphan bool
	// hasCompleted is true if the service had no container when the project was read, because its work was done.
	hasCompleted bool
	// edits, if set, are uploaded files that its next restart rolls out.
	edits *filecmd.MountEdits
}

// load reads the project's files. With a selection, it refuses names that they do not define.
func (v *verbs) load(ctx context.Context, selection *compose.Selection) (*compose.Project, error) {
	o := v.options
	o.Selection = selection

	files, err := filecmd.FindCompose(ctx, v.Env, o)
	switch {
	case err != nil:
		return nil, err
	case files == nil:
		return nil, errNoFile
	case selection == nil:
		return files, nil
	}
	named := slices.Concat(selection.Services, slices.Sorted(maps.Keys(selection.Scale)))
	return files, (&project{name: files.Name, files: files}).checkNames(named)
}

// open returns the project that the flags name. Like Docker Compose, it needs no file if it has -p.
func (v *verbs) open(ctx context.Context, c *client.Client) (*project, error) {
	files, err := v.load(ctx, nil)
	name := compose.NameOf(v.options.Name)
	if errors.Is(err, errNoFile) && name != "" {
		return readProject(ctx, v.Out, c, name, nil)
	}
	if err != nil {
		return nil, err
	}
	return readProject(ctx, v.Out, c, files.Name, files)
}

// readProject reads the groups of a project. files may be nil.
func readProject(ctx context.Context, out *output.Printer, c *client.Client, name string, files *compose.Project) (*project, error) {
	groups, err := command.AllPages(ctx, c.ListGroups, command.Strong)
	if err != nil {
		return nil, err
	}

	if err := checkFormerName(files, groups); err != nil {
		return nil, err
	}

	p := &project{out: out, client: c, name: name, files: files}
	for _, item := range groups {
		if item.Project == "" || item.Project != name {
			continue
		}

		m := &member{Group: &item.Group, service: strings.TrimPrefix(item.Name, name+"-"), isOrphan: files != nil}
		m.hasCompleted = item.Status.Completed >= max(item.Desired, 1) && item.Status.Current == 0
		for _, s := range p.services() {
			if s.Group == item.Name {
				m.service, m.isOrphan = s.Name, false
			}
		}
		p.members = append(p.members, m)
	}
	return p, nil
}

// checkFormerName keeps a verb from missing the groups of a project that an earlier release has named differently.
func checkFormerName(files *compose.Project, groups []client.GroupItem) error {
	if files == nil {
		return nil
	}

	byName := map[string]*fsm.Group{}
	for _, item := range groups {
		byName[item.Name] = &item.Group
	}
	return filecmd.CheckComposeName(files, byName)
}

// services returns the services of the files, if there are any.
func (p *project) services() []compose.Service {
	if p.files == nil {
		return nil
	}
	return p.files.Services()
}

func serviceNames(files *compose.Project) (names []string) {
	for _, s := range files.Services() {
		names = append(names, s.Name)
	}
	return names
}

// checkNames refuses a service that neither the files nor the cluster know.
func (p *project) checkNames(named []string) error {
	var known []string
	if p.files != nil {
		known = serviceNames(p.files)
	}
	for _, m := range p.members {
		if !slices.Contains(known, m.service) {
			known = append(known, m.service)
		}
	}

	for _, name := range named {
		if slices.Contains(known, name) {
			continue
		}

		err := fsm.Errorf(fsm.NotFound, "project", p.name, "has no service %q", name)
		if nearest := spell.Nearest(name, known); nearest != "" {
			return err.WithHint("did you mean %s?", nearest)
		}
		return err.WithHint("its services are: %s", output.Dash(strings.Join(known, ", ")))
	}
	return nil
}

// choose returns the members of the named services. Without names it returns all but the orphans, which may belong to another
// project with the same directory name.
func (p *project) choose(named []string) []*member {
	return slices.DeleteFunc(slices.Clone(p.members), func(m *member) bool {
		if len(named) == 0 {
			return m.isOrphan
		}
		return !slices.Contains(named, m.service)
	})
}

// chooseCreated is choose for a verb that cannot act on a service which was never created.
func (p *project) chooseCreated(named []string) ([]*member, error) {
	const hint = "create it: paceline compose up -d"

	for _, name := range named {
		if len(p.choose([]string{name})) == 0 {
			return nil, fsm.Errorf(fsm.NotFound, "service", name, "has not been created in project %s", p.name).WithHint(hint+" %s", name)
		}
	}

	chosen := p.choose(named)
	if len(chosen) == 0 {
		return nil, fsm.Errorf(fsm.NotFound, "project", p.name, "has no services in the cluster").WithHint(hint)
	}
	return chosen, nil
}

// withStoppedDependencies adds the stopped members that some members depend on, directly or not.
func (p *project) withStoppedDependencies(chosen []*member) []*member {
	isNeeded := map[string]bool{}
	for _, m := range slices.Backward(slices.Concat(p.waves(p.members)...)) {
		if isNeeded[m.Name] || slices.Contains(chosen, m) {
			for _, d := range m.StartAfter {
				isNeeded[d.Group] = true
			}
		}
	}

	return slices.DeleteFunc(slices.Clone(p.members), func(m *member) bool {
		isStoppedDependency := isNeeded[m.Name] && compose.IsStopped(m.Group)
		return !isStoppedDependency && !slices.Contains(chosen, m)
	})
}

// waves sorts members into lists, each of which depends only on earlier ones.
func (p *project) waves(members []*member) (waves [][]*member) {
	// The cluster refuses cycles, so no chain is longer than the project.
	depth := map[string]int{}
	for range p.members {
		for _, m := range p.members {
			for _, d := range m.StartAfter {
				depth[m.Name] = min(max(depth[m.Name], depth[d.Group]+1), len(p.members))
			}
		}
	}

	waves = make([][]*member, len(p.members)+1)
	for _, m := range members {
		waves[depth[m.Name]] = append(waves[depth[m.Name]], m)
	}
	return slices.DeleteFunc(waves, func(wave []*member) bool { return len(wave) == 0 })
}

// lastTaskRun returns the newest run of a task's own command; nil for a service that is no task.
func (p *project) lastTaskRun(ctx context.Context, m *member) (*fsm.Run, error) {
	if compose.HasSize(m.Group) || compose.IsStopped(m.Group) {
		return nil, nil
	}

	runs, err := p.client.Runs(ctx, m.Name, command.Strong)
	if err != nil {
		return nil, command.IgnoreNotFound(err)
	}
	for _, r := range runs.Items {
		if r.First && r.OwnCommand {
			return &r, nil
		}
	}
	return nil, nil
}
