package app

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/app/source"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

// devReplay is the saved turn that `paceline dev PATH --replay FILE` runs (ADR 139).
type devReplay struct {
	file, group string
	yes         bool

	// turn and program are nil without a replay.
	turn    *source.SavedTurn
	program *source.Program
}

func (r *devReplay) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&r.file, "replay", "", "run the turn that \"paceline durable save-turn\" has saved in this `file`, print what it would change, and exit")
	cmd.Flags().StringVar(&r.group, "replay-group", "", "the `group` whose program gets that turn, if there are several")
	cmd.Flags().BoolVarP(&r.yes, "yes", "y", false, "replay without asking, although the program's own calls to the outside happen")
}

// open reads the turn, chooses its program, and has the user confirm the replay. programs is nil without a PATH.
func (r *devReplay) open(cmd *cobra.Command, programs *source.Programs) (err error) {
	switch isAsked := cmd.Flags().Changed("replay"); {
	case !isAsked && command.FirstGiven(cmd, "replay-group", "yes") != "":
		return exit.Usagef("--%s needs --replay", command.FirstGiven(cmd, "replay-group", "yes"))
	case !isAsked:
		return nil
	case programs == nil || r.file == "":
		return exit.Usagef("--replay needs a file, and the program's folder").WithHint("for example: paceline dev . --replay turn-6f1c0e4d.json")
	case cmd.Flags().Changed("data-dir"):
		return exit.Usagef("--replay cannot be combined with --data-dir, whose waiting turns would run and be committed")
	}

	groups := programs.Groups()
	if r.group == "" && len(groups) == 1 {
		r.group = groups[0]
	}
	r.program = programs.Find(r.group)
	if r.program == nil {
		return exit.Usagef("--replay-group must be one of %s", strings.Join(groups, ", "))
	}
	if r.turn, err = r.program.PrepareReplay(r.file); err != nil {
		return err
	}

	env := command.NewEnv(cmd.InOrStdin(), output.New(cmd.OutOrStdout(), cmd.ErrOrStderr(), os.Getenv, time.Now), os.Getenv, "")
	const warning = "warning: a replay commits nothing, but the program's own calls to the outside do happen, with the turn's real id"
	if r.yes {
		env.Out.Notef(warning)
		return nil
	}
	return env.In.Confirm(cmd.Context(), "replay", false, []string{warning})
}

// start runs the turn, if there is one, and then calls stop. wait returns its failure.
func (r *devReplay) start(ctx context.Context, stop func()) (wait func() error) {
	if r.turn == nil {
		return func() error { return nil }
	}

	ended := make(chan error, 1)
	go func() {
		defer stop()
		ended <- r.program.Replay(ctx, r.turn)
	}()
	return func() error { return <-ended }
}
