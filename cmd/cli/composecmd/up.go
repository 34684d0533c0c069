package composecmd

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/groupflags"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// upFlags are the flags of up. run has some of them.
type upFlags struct {
	apply     filecmd.ComposeApply
	selection compose.Selection
	pull      string
	// waitSeconds is 0 for no limit.
	waitSeconds uint32
}

// add adds the flags that up and run share.
func (f *upFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.Bool("build", false, "has no effect: images are always built, with your Docker's cache")
	flags.BoolVar(&f.selection.NoDeps, "no-deps", false, "leave out the services that the named ones depend on")
	flags.StringVar(&f.pull, "pull", "missing", "`policy` for image tags: always resolves them again, and missing keeps their digests")
	flags.BoolVar(&f.apply.RemoveOrphans, "remove-orphans", false, "delete the services that have left the files, and keep their volumes; only without SERVICE")
	flags.BoolVar(&f.apply.AdoptData, "adopt-data", false, groupflags.AdoptDataHelp+"; the project's own data needs no flag")
	flags.StringVar(&f.apply.Plan, "plan", "", "apply only the plan with this `hash`, which a change that needs a review prints")
	command.CompleteWords(cmd, "pull", "always", "missing")

	flags.Bool("quiet-pull", false, "has no effect")
	_ = flags.MarkHidden("quiet-pull")
}

func (v *verbs) up() *cobra.Command {
	var f upFlags
	var isDetached, waits, recreates bool
	var scales []string
	cmd := v.Verb("up [SERVICE...]", "Build, create or update services, and start them in order",
		"paceline compose up -d\npaceline compose -f compose.yaml -f compose.production.yaml up -d --remove-orphans\npaceline compose up -d --no-deps web", cobra.ArbitraryArgs,
		func(ctx context.Context, c *client.Client, named []string) error {
			scale, err := parseScale(scales)
			if err != nil {
				return err
			}

			f.selection.Services, f.selection.Scale = named, scale
			p, applied, err := v.bringUp(ctx, c, f)
			if err != nil {
				return err
			}

			if recreates {
				if err := p.restart(ctx, p.untouched(applied, named)); err != nil {
					return err
				}
			}
			if isDetached || waits {
				return nil
			}
			return p.attach(ctx, named)
		})
	cmd.Long = cmd.Short + `.

This is "paceline apply --wait" for the project, or for the named services and those that they depend
on. It names the differences from Docker Compose that may need action, and waits until the services
are healthy, also with -d. A new version that fails is rolled back, unless it may have converted a
volume's files; the other services keep theirs. Services that have completed, including one-off ones, run again.
Without -d, it then follows the logs; Ctrl-C leaves the services running.

A change that an old checkout or a wrong .env could cause, such as a new public port, shows its plan
and asks first. Without a terminal, it needs --plan.`

	f.add(cmd)
	flags := cmd.Flags()
	flags.BoolVarP(&isDetached, "detach", "d", false, "return once the services are healthy, instead of following their logs")
	flags.BoolVar(&waits, "wait", false, "the same as --detach")
	flags.Uint32Var(&f.waitSeconds, "wait-timeout", 0, "exit with code 3 if the services are not healthy after so many `seconds`")
	flags.BoolVar(&recreates, "force-recreate", false, "also replace the containers of services that have not changed")
	flags.StringArrayVar(&scales, "scale", nil, "run so many containers of a service until the next up, as `SERVICE=NUMBER` (repeatable)")
	flags.BoolVar(&f.apply.ChangeVolumes, "change-volumes", false, groupflags.ChangeVolumesHelp)
	return v.completeServices(cmd)
}

// parseScale returns the values of --scale by service.
func parseScale(values []string) (map[string]int, error) {
	scale := map[string]int{}
	for _, value := range values {
		service, text, _ := strings.Cut(value, "=")
		size, err := strconv.Atoi(text)
		if err != nil || size < 0 {
			return nil, exit.Usagef("--scale must be SERVICE=NUMBER, such as web=3, not %q", value)
		}
		scale[service] = size
	}
	return scale, nil
}

// bringUp applies the selected services, starts the stopped ones among them, and returns the project as it then is.
func (v *verbs) bringUp(ctx context.Context, c *client.Client, f upFlags) (*project, *filecmd.Applied, error) {
	if f.pull != "always" && f.pull != "missing" {
		return nil, nil, exit.Usagef("--pull must be always or missing, not %q", f.pull).WithHint("a node pulls each image that it lacks")
	}
	files, err := v.load(ctx, &f.selection)
	if err != nil {
		return nil, nil, err
	}
	if f.apply.RemoveOrphans && len(f.selection.Services) > 0 {
		v.Out.Notef("note: --remove-orphans deletes nothing if services are named")
	}

	before, err := readProject(ctx, v.Out, c, files.Name, files)
	if err != nil {
		return nil, nil, err
	}

	var deadline time.Time
	limit := time.Duration(f.waitSeconds) * time.Second
	f.apply.Pull, f.apply.Wait = f.pull == "always", cmp.Or(limit, await.NoTimeLimit)
	f.apply.BeforeWait = func(ctx context.Context, items []fsm.PlanItem) error {
		if limit > 0 { // builds and uploads do not count
			deadline = time.Now().Add(limit)
		}
		return before.afterApply(ctx, f.selection, items)
	}
	applied, err := f.apply.Apply(ctx, v.Env, c, files)
	if err != nil {
		applied.PrintVersions(ctx, v.Out, c)
		return nil, nil, err
	}

	p, err := readProject(ctx, v.Out, c, files.Name, files)
	if err != nil {
		return nil, nil, err
	}

	p.deadline = deadline
	held := slices.DeleteFunc(slices.Clone(p.members), func(m *member) bool { return !slices.Contains(applied.Held, m.Name) })
	if err := p.start(ctx, held); err != nil {
		applied.PrintVersions(ctx, v.Out, c)
		return nil, nil, err
	}
	return p, applied, nil
}

// afterApply does what an apply leaves undone: it resumes paused crons, and for up it repeats completed services. p is the project
// from before the apply.
func (p *project) afterApply(ctx context.Context, selection compose.Selection, items []fsm.PlanItem) error {
	if selection.IsForRun {
		return p.settleCrons(ctx, items, selection.Services)
	}
	if err := p.settleCrons(ctx, items, nil); err != nil {
		return err
	}

	applied, err := readProject(ctx, p.out, p.client, p.name, p.files)
	if err != nil {
		return err
	}
	return applied.repeatUnchanged(ctx, items)
}

// untouched returns the members of the named services, or of all applied ones, whose containers an apply has left as they were.
func (p *project) untouched(applied *filecmd.Applied, named []string) []*member {
	return slices.DeleteFunc(p.choose(named), func(m *member) bool {
		isKept := func(i fsm.PlanItem) bool { return i.Kind == fsm.KindGroup && i.Name == m.Name && i.Rollout == 0 }
		return slices.Contains(applied.Held, m.Name) || !slices.ContainsFunc(applied.Items, isKept)
	})
}

// attach follows the logs of the named services until an interrupt, as `docker compose up` does without -d.
func (p *project) attach(ctx context.Context, named []string) error {
	members := p.choose(named)
	hasServers := slices.ContainsFunc(members, func(m *member) bool { return compose.HasSize(m.Group) })
	if !hasServers { // the apply has printed the output of tasks
		return nil
	}

	p.out.Notef("following the logs; Ctrl-C leaves the services running")
	if err := p.printLogs(ctx, members, client.LogOptions{Follow: true}, true); err != nil {
		return err
	}
	p.out.Notef("the services keep running; to stop them: %s", strings.Join(append([]string{"paceline compose stop"}, named...), " "))
	return nil
}

func (v *verbs) pull() *cobra.Command {
	cmd := v.memberVerb("pull", "Resolve the image tags of services again, for the next up", "paceline compose pull\npaceline compose pull db",
		func(ctx context.Context, p *project, named []string) error {
			if p.files == nil {
				return errNoFile
			}

			newer := 0
			for _, s := range p.services() {
				if s.Image == "" || (len(named) > 0 && !slices.Contains(named, s.Name)) {
					continue
				}

				isNewer, err := p.pull(ctx, s)
				if err != nil {
					return err
				}
				if isNewer {
					newer++
				}
			}

			if newer == 0 {
				return p.out.Say("project %s: no tag has moved", p.name)
			}
			return p.out.Say("project %s has newer images; to roll them out: paceline compose up -d", p.name)
		})
	cmd.Long = cmd.Short + `.

A service keeps the digest of its image until you pull. This resolves each tag to its present digest, and
restarts nothing. The nodes download the images when up rolls them out.`

	cmd.Flags().BoolP("quiet", "q", false, "has no effect: no progress is shown")
	cmd.Flags().Bool("ignore-buildable", false, "has no effect: images that are built are never pulled")
	return cmd
}

// pull pins the tag of a service's template again, and reports whether that gave a new version. The group keeps its version.
func (p *project) pull(ctx context.Context, s compose.Service) (isNewer bool, err error) {
	before, err := p.client.GetTemplate(ctx, s.Group, command.Strong)
	if client.CodeOf(err) == fsm.NotFound {
		p.out.Notef("%s: up will pull %s", s.Name, s.Image)
		return false, nil
	}
	if err != nil || before.Image == "" {
		return false, err
	}

	isOurs, err := p.ownsTemplate(ctx, s.Group)
	if err != nil {
		return false, err
	}
	if !isOurs || !s.HasTagOf(before.Image) {
		p.out.Notef("%s: up will pull %s, if it is new", s.Name, s.Image)
		return false, nil
	}

	after, err := p.client.PatchTemplate(ctx, s.Group, map[string]any{"image": s.Image}, client.IfRevision(before.Revision))
	if err != nil {
		return false, err
	}
	p.out.Notef("%s: %s", s.Name, after.Image)
	return after.Version != before.Version, nil
}

// ownsTemplate reports whether the template with the name of a service's group is the project's: the group is a member, or down has
// deleted it.
func (p *project) ownsTemplate(ctx context.Context, name string) (bool, error) {
	users, err := p.client.ListGroups(ctx, client.WithFilter("template", name), command.Strong)
	if err != nil {
		return false, err
	}
	return !slices.ContainsFunc(users.Items, func(g client.GroupItem) bool { return g.Project != p.name }), nil
}
