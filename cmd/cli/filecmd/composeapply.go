package filecmd

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// FindCompose loads a project with the shell's variables. Without files in the options, it finds them as Docker Compose does, and
// returns nil if there are none.
func FindCompose(ctx context.Context, env *command.Env, o compose.Options) (_ *compose.Project, err error) {
	o.Environment = shellVariables()
	for _, name := range []string{"COMPOSE_FILE", "COMPOSE_ENV_FILES", "COMPOSE_DISABLE_ENV_FILE"} {
		if value := env.Getenv(name); value != "" {
			o.Environment[name] = value
		}
	}

	if len(o.Files) == 0 {
		o.Files, err = compose.Find(o)
		o.IsFound = true
	}
	if len(o.Files) == 0 {
		return nil, errCompose(err)
	}

	project, err := compose.Load(ctx, o)
	return project, errCompose(err)
}

// CheckComposeName refuses a project whose groups the cluster has only under the name that an earlier release gave it.
func CheckComposeName(project *compose.Project, groups map[string]*fsm.Group) error {
	return errCompose(project.CheckName(compose.Facts{Groups: groups}))
}

// ComposeApply is `apply --wait` as `compose up` and `compose run` use it.
type ComposeApply struct {
	// Pull, ChangeVolumes, AdoptData and Plan are the flags of apply.
	Pull, ChangeVolumes, AdoptData bool
	Plan                           string
	Wait                           time.Duration
	// RemoveOrphans deletes the services that have left the files. Unlike --prune, it needs no reviewed plan.
	RemoveOrphans bool
	// IsQuiet omits the unchanged resources and, unless a group is created, the notes, and leaves standard output to another command.
	IsQuiet bool
	// BeforeWait, if set, is called once with the applied items. It may give them further rollouts to wait for.
	BeforeWait func(context.Context, []fsm.PlanItem) error
}

// Applied is the result of a [ComposeApply].
type Applied struct {
	Items []fsm.PlanItem
	// Held are the groups that the caller has yet to start; see [compose.Result.Held].
	Held []string

	project  string
	rollouts map[string]int
}

// Apply builds and applies a project, and waits for its groups. On a terminal, the user can confirm a plan that needs a review.
func (a ComposeApply) Apply(ctx context.Context, env *command.Env, c *client.Client, project *compose.Project) (*Applied, error) {
	if err := checkHash(a.Plan); err != nil {
		return nil, err
	}

	project, overlay, err := withOverlay(ctx, env, project, namerOf(ctx, env, c))
	if err != nil {
		return nil, err
	}

	f := &fileFlags{pull: a.Pull, isUp: true, isQuiet: a.IsQuiet, beforeWait: a.BeforeWait, overlay: overlay}
	defer f.stage.close()
	if env.In.CanPrompt() {
		f.confirm = func(ctx context.Context) error { return env.In.PromptFor(ctx, project.Name) }
	}
	out := env.Out
	if a.IsQuiet {
		out = out.OnStderr()
	}

	req, err := f.composeRequest(ctx, out, c, project, client.ApplyRequest{Prune: a.RemoveOrphans, ChangeVolumes: a.ChangeVolumes, AdoptData: a.AdoptData})
	if err != nil {
		return nil, err
	}

	req.Plan = a.Plan
	err = applyFiles(ctx, out, c, req, f, a.Wait)
	return f.composeApplied(), err
}

func (f *fileFlags) composeApplied() *Applied {
	return &Applied{Items: f.applied, Held: f.project.result.Held, project: f.project.files.Name, rollouts: f.project.rollouts}
}
