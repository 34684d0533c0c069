package filecmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// versionsTimeout bounds the requests of [Applied.PrintVersions], because the apply may have failed for lack of a cluster.
const versionsTimeout = 10 * time.Second

// unchanged is the state of a service that has kept its version and its settings.
const unchanged = "unchanged"

// serviceVersion is what has become of one service in an apply.
type serviceVersion struct {
	service, version, state string
	// undo is the command that returns to the version from before the apply; "" if there is none.
	undo string
}

var serviceVersionView = output.NewView([]output.Column[serviceVersion]{
	{Title: "SERVICE", Cell: func(v *serviceVersion) string { return v.service }},
	{Title: "VERSION", Cell: func(v *serviceVersion) string { return output.Dash(v.version) }},
	{Title: "STATE", Cell: func(v *serviceVersion) string { return v.state }},
	{Title: "TO UNDO", Cell: func(v *serviceVersion) string { return output.Dash(v.undo) }},
})

// PrintVersions prints each service's version after a failure, on standard error. Rollouts are independent, so a project may be left
// with both old and new versions. It prints nothing if no rollout has begun, or after an interrupt. a may be nil.
func (a *Applied) PrintVersions(ctx context.Context, out *output.Printer, c *client.Client) {
	if a == nil || len(a.rollouts) == 0 || ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, versionsTimeout)
	defer cancel()

	var versions []serviceVersion
	for _, i := range a.Items {
		if i.Kind != fsm.KindGroup || i.Result == fsm.PlanDeleted {
			continue
		}

		v, err := a.readVersion(ctx, c, i.Name)
		if err != nil {
			v.state = "unknown; see: paceline rollout status " + i.Name
		}
		if v.state == unchanged && i.Result == fsm.PlanChanged {
			v.state = "settings changed"
		}
		v.service = strings.TrimPrefix(i.Name, a.project+"-")
		versions = append(versions, v)
	}
	slices.SortFunc(versions, func(x, y serviceVersion) int { return strings.Compare(x.service, y.service) })

	_ = output.WriteList(out.OnStderr(), out.Stderr, serviceVersionView, versions, "") // the failure matters more
}

func (a *Applied) readVersion(ctx context.Context, c *client.Client, group string) (serviceVersion, error) {
	g, err := c.GetGroup(ctx, group, command.Strong)
	if err != nil {
		return serviceVersion{}, err
	}
	if a.rollouts[group] == 0 {
		return serviceVersion{version: fmt.Sprintf("v%d", g.Version), state: unchanged}, nil
	}

	r, err := c.GetRollout(ctx, group, a.rollouts[group], command.Strong)
	if err != nil {
		return serviceVersion{}, err
	}
	return versionAfter(r, g), nil
}

// versionAfter describes a group after a rollout of an apply.
func versionAfter(r *fsm.Rollout, g *fsm.Group) serviceVersion {
	v := serviceVersion{version: fmt.Sprintf("v%d", g.Version), state: string(r.State)}
	isCurrent := g.Release().SameVersion(r.To)
	isRestart := r.From.SameVersion(r.To)

	switch {
	case r.State == fsm.RolloutRollingBack:
		v.state = fmt.Sprintf("rolling back from v%d", r.To.Version)
	case r.State == fsm.RolloutRolledBack, r.Watch.State == fsm.WatchRolledBack:
		v.state = fmt.Sprintf("rolled back from v%d", r.To.Version)
	case r.State == fsm.RolloutRunning:
		v.state = "still rolling out"
	case r.State == fsm.RolloutSucceeded && isRestart:
		v.state = unchanged
	case r.State == fsm.RolloutSucceeded:
		v.state = "new"
	}

	isTask := r.Run != 0 && g.MaxSize == 0 // a rollback does not undo its work
	if isCurrent && !isRestart && !r.From.IsZero() && !isTask && r.State != fsm.RolloutRollingBack {
		v.undo = "paceline group rollback " + g.Name
	}
	return v
}
