package groupapi

import (
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

var maintenanceTarget = &api.Target{Table: fsm.TableMaintenances, Key: api.InPath("group")}

// MaintenanceRoutes returns the routes of a group's maintenance.
func (h *Handlers) MaintenanceRoutes() []*api.Route {
	const tag, one = "groups", "/v1/groups/{group}/maintenance"
	return []*api.Route{
		{ID: "get-maintenance", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a group's maintenance; 404 if it is not in maintenance",
			Access: api.Viewer, Read: true, Answer: fsm.Maintenance{}, ETag: api.ETagOfRow, Handle: getMaintenance},
		{ID: "start-maintenance", Method: http.MethodPut, Path: one, Tag: tag, Summary: "Respond to a group's requests with 503 and a maintenance page",
			Access: api.Operator, Write: true, Body: client.MaintenanceRequest{}, BodyOptional: true, Answer: fsm.Maintenance{}, Target: maintenanceTarget, ETag: api.ETagOfRow, Handle: startMaintenance},
		{ID: "end-maintenance", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "End a group's maintenance",
			Access: api.Operator, Write: true, Status: http.StatusNoContent, Target: maintenanceTarget, Handle: endMaintenance},
	}
}

func maintenances(s *fsm.State) *fsm.Table[fsm.Maintenance] { return &s.Maintenances }

func getMaintenance(c *api.Call) error {
	return api.Show(c, func(c *api.Call, s *fsm.State) (*fsm.Maintenance, error) {
		g, err := api.FindGroup(c, s)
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

func startMaintenance(c *api.Call) error {
	var req client.MaintenanceRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}

	if req.Page != "" { // Apply does not know the role of a token from a file
		if err := c.Caller.CheckMaySetPage(); err != nil {
			return err
		}
	}

	name := c.Param("group")
	return api.Save(c, fsm.StartMaintenance{Group: name, Page: req.Page, RetryAfter: req.RetryAfter}, maintenances, name)
}

func endMaintenance(c *api.Call) error { return c.Remove(fsm.EndMaintenance{Group: c.Param("group")}) }

// maintenanceSince returns when a group's maintenance began; zero if there is none.
func maintenanceSince(s *fsm.State, group string) time.Time {
	m, exists := s.Maintenances.Get(group)
	if !exists {
		return time.Time{}
	}
	return m.Since
}
