package follow

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/fsm"
)

// The warning only adds to a rollout's report, so it may hold that up only a few times, and briefly.
const (
	redirectLookups = 3
	redirectTimeout = 5 * time.Second
)

// redirectWarning warns, once per rollout, of a health check that passes only because it gets a redirect. Middleware
// sends one to https or a login page before the program's own check runs, so a broken version would pass too.
type redirectWarning struct {
	client *client.Client
	out    io.Writer
	// asked are the instances whose checks were requested. done is set once a request has succeeded.
	asked []string
	done  bool
}

// warn looks at the checks of a healthy instance of the rollout's version, as soon as there is one.
func (w *redirectWarning) warn(ctx context.Context, st *client.GroupStatus) {
	for k := range st.Instances {
		i := &st.Instances[k]
		if w.done || len(w.asked) == redirectLookups {
			return
		}
		if i.Release() != st.Rollout.To || (!i.Serves() && i.HealthyAt.IsZero()) || slices.Contains(w.asked, i.ID) {
			continue
		}

		err := w.inspect(ctx, i)
		w.asked = append(w.asked, i.ID)
		w.done = err == nil
	}
}

// inspect prints the warning if an instance's check has passed with a redirect, unless its template lists the statuses that pass.
func (w *redirectWarning) inspect(ctx context.Context, i *fsm.Instance) error {
	ctx, cancel := context.WithTimeout(ctx, redirectTimeout)
	defer cancel()

	checks, err := w.client.ListInstanceChecks(ctx, i.ID, client.Once())
	if err != nil {
		return err
	}
	passed := slices.IndexFunc(checks.Items, func(r client.CheckResult) bool { return r.Problem == "" })
	if passed < 0 || !isRedirect(checks.Items[passed].Status) {
		return nil
	}

	t, err := w.client.GetTemplateVersion(ctx, i.Template, i.Version, client.Once())
	if err != nil {
		return err
	}
	check := t.CheckOrDefault()
	if len(check.Statuses) > 0 {
		return nil
	}

	status := checks.Items[passed].Status
	_, _ = output.Printf(w.out, "warning: the health check of %s passes only by a redirect (%d %s), so a broken version may pass too\n",
		check.Path, status, http.StatusText(status))
	_, _ = fmt.Fprintln(w.out, "   check a path that does not redirect, or for a redirect to https add --check-header 'X-Forwarded-Proto: https';"+
		" then require success with --check-status 200-299")
	return nil
}

func isRedirect(status int) bool {
	return status/100 == 3 && status != http.StatusNotModified
}
