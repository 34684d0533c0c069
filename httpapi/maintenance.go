package httpapi

import (
	"fmt"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func maintenanceRoutes() []*route {
	const tag, one = "groups", "/v1/groups/{group}/maintenance"
	return []*route{
		{id: "get-maintenance", method: http.MethodGet, path: one, tag: tag, summary: "Read a group's maintenance; 404 if it is not in maintenance",
			access: Viewer, read: true, answer: fsm.Maintenance{}, etag: etagOfRow, handle: getMaintenance},
		{id: "start-maintenance", method: http.MethodPut, path: one, tag: tag, summary: "Respond to a group's requests with 503 and a maintenance page",
			access: Operator, write: true, body: client.MaintenanceRequest{}, bodyOptional: true, answer: fsm.Maintenance{}, target: maintenanceTarget, etag: etagOfRow, handle: startMaintenance},
		{id: "end-maintenance", method: http.MethodDelete, path: one, tag: tag, summary: "End a group's maintenance",
			access: Operator, write: true, status: http.StatusNoContent, target: maintenanceTarget, handle: endMaintenance},
	}
}

func maintenances(s *fsm.State) *fsm.Table[fsm.Maintenance] { return &s.Maintenances }

func getMaintenance(c *call) error {
	return show(c, func(s *fsm.State) (*fsm.Maintenance, error) {
		g, err := c.group(s)
		if err != nil {
			return nil, err
		}

		m, exists := s.Maintenances.Get(g.Name)
		if !exists {
			return nil, fsm.Errorf(fsm.NotFound, "group", g.Name, "is not in maintenance")
		}
		return m, nil
	})
}

func startMaintenance(c *call) error {
	var req client.MaintenanceRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}

	if req.Page != "" { // Apply does not know the role of a token from a file
		if err := c.caller.CheckMaySetPage(); err != nil {
			return err
		}
	}

	name := c.param("group")
	return save(c, fsm.StartMaintenance{Group: name, Page: req.Page, RetryAfter: req.RetryAfter}, maintenances, name)
}

func endMaintenance(c *call) error { return c.remove(fsm.EndMaintenance{Group: c.param("group")}) }

// maintenanceSince returns when a group's maintenance began; zero if there is none.
func maintenanceSince(s *fsm.State, group string) time.Time {
	m, exists := s.Maintenances.Get(group)
	if !exists {
		return time.Time{}
	}
	return m.Since
}

func maintenanceEvent(c fsm.Change, m *fsm.Maintenance) client.Event {
	e := client.Event{Group: m.Group}
	switch {
	case c.Removed():
		e.Type = "maintenance.ended"
		e.Message = fmt.Sprintf("the maintenance of group %s has ended", m.Group)
	case c.Created():
		e.Type = "maintenance.started"
		e.Actor = m.Actor
		e.Message = fmt.Sprintf("group %s is in maintenance: its requests get 503", m.Group)
	default:
		e.Type = "maintenance.updated"
		e.Message = fmt.Sprintf("the maintenance of group %s has a new page or Retry-After", m.Group)
	}
	return e
}
