package httpapi

import (
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Fleet tells what only the planners and the agents know.
type Fleet interface {
	// PreviewDrain returns what draining a node would do in a state.
	PreviewDrain(s *fsm.State, node string) ([]client.DrainMove, error)
	// Checks asks an instance's node for its last health checks, newest first.
	Checks(ctx context.Context, i *fsm.Instance) ([]client.CheckResult, error)
}

func previewDrain(c *call) error {
	s, n, err := stateWith(c, c.node)
	if err != nil {
		return err
	}
	if c.s.cfg.Fleet == nil {
		return unavailable("does not support drain previews")
	}
	moves, err := c.s.cfg.Fleet.PreviewDrain(s, n.Name)
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, client.List[client.DrainMove]{Items: moves})
}

func listInstanceChecks(c *call) error {
	s, i, err := stateWith(c, c.instance)
	if err != nil {
		return err
	}
	if c.s.cfg.Fleet == nil {
		return unavailable("does not store health check results")
	}
	var out client.CheckHistory
	if t, err := s.TemplateAt(i.Template, i.Version); err == nil { // that of an ended instance may be gone
		g, _ := s.Groups.Get(i.Group)
		out.Type = g.Check(t).Type
	}
	if out.Items, err = c.s.cfg.Fleet.Checks(c.ctx, i); err != nil {
		return err
	}
	if !c.reveals(fsm.KindGroup, i.Group) {
		for k := range out.Items {
			out.Items[k].Output = ""
		}
	}
	return c.json(http.StatusOK, out)
}
