package follow

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/errtext"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// RolloutView shows rollouts.
func RolloutView(out *output.Printer) output.View[fsm.Rollout] {
	return output.View[fsm.Rollout]{
		Name: func(r *fsm.Rollout) string { return r.Group + "/" + strconv.Itoa(r.ID) },
		Columns: []output.Column[fsm.Rollout]{
			{Title: "GROUP", Cell: func(r *fsm.Rollout) string { return r.Group }},
			{Title: "ID", Cell: func(r *fsm.Rollout) string { return strconv.Itoa(r.ID) }},
			{Title: "VERSION", Cell: (*fsm.Rollout).Title},
			{Title: "STATE", Cell: func(r *fsm.Rollout) string { return string(r.State) }},
			{Title: "WATCH", Cell: func(r *fsm.Rollout) string { return output.Dash(string(r.Watch.State)) }},
			{Title: "AGE", Cell: func(r *fsm.Rollout) string { return out.Age(r.StartedAt) }},
			{Title: "BY", Cell: func(r *fsm.Rollout) string { return output.Dash(r.Actor) }},
			{Title: "REASON", Cell: func(r *fsm.Rollout) string { return r.Reason }},
			{Title: "CHANGES", Wide: true, Cell: func(r *fsm.Rollout) string { return output.Dash(strings.Join(r.Changes, ", ")) }},
			{Title: "OUTCOME", Cell: func(r *fsm.Rollout) string { return output.Dash(errtext.Outcome(r.Outcome)) }},
		},
	}
}

// NextStepHint names the commands that continue or roll back a rollout which waits for a user; "" for other rollouts.
func NextStepHint(r *fsm.Rollout) string {
	alternatives := ""
	if !r.From.IsZero() && !r.Rollback {
		alternatives = fmt.Sprintf("; to roll back: paceline group rollback %s", r.Group)
	}
	if r.AsksAbout != 0 {
		return fsm.AnswerHint(r.Group, r.AsksAbout) + alternatives
	}
	if share := r.NextShare(); share > 0 && share < fsm.AllTraffic && r.State == fsm.RolloutStalled {
		alternatives = fmt.Sprintf("; to skip the step: paceline group promote %s", r.Group) + alternatives
	}
	switch r.State {
	case fsm.RolloutPaused:
		return fmt.Sprintf("to continue: paceline group resume %s", r.Group) + alternatives
	case fsm.RolloutFailed:
		remedy := cmp.Or(programRemedy(r), "deploy a working version")
		return fmt.Sprintf("%s, or retry: paceline group resume %s", remedy, r.Group) + alternatives
	case fsm.RolloutStalled:
		return fmt.Sprintf("for the remedy, run: paceline status; the rollout then continues automatically; to watch it: paceline rollout status %s --watch", r.Group) + alternatives
	}
	return ""
}

// programRemedy returns the remedy for a version whose program daemonizes, listens elsewhere, was not allowed to start
// or exits with status 0; "" for other rollouts.
func programRemedy(r *fsm.Rollout) string {
	switch {
	case strings.Contains(r.Outcome, phrase.LeftProcesses):
		return "keep the program in the foreground and deploy again"
	case strings.Contains(r.Outcome, phrase.ListensElsewhere):
		return "make the program listen on $PACELINE_ADDRESS and $PORT, and deploy again"
	case strings.Contains(r.Outcome, phrase.NotAllowed):
		return "start the nodes with --allow for that executable, or let the command be an uploaded script that runs it"
	case strings.Contains(fsm.WithoutOutput(r.Outcome), "exit status 0 "):
		return "deploy a version that keeps running (a program that only runs from a cron needs --min 0 --max 0)"
	}
	return ""
}

// DetachFlag adds --detach to a command that follows a rollout.
func DetachFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().BoolP("detach", "d", false, "return immediately instead of watching the rollout")
}

// ReasonFlag adds --reason to a command that begins a rollout.
func ReasonFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("reason", "", "reason to record with the rollout")
}
