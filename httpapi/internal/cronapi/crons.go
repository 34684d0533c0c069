package cronapi

import (
	"cmp"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/rolloutapi"
	"github.com/pacelinehq/paceline/scaling/cron"
	"github.com/pacelinehq/paceline/scaling/cron/calendar"
)

// Kind returns the API of crons.
func Kind() api.Kind {
	return api.Kind{
		Name: fsm.KindCron, Routes: cronRoutes,
		Add: func(b *api.Batch, c *api.Call, d client.Description) error {
			return api.AppendPut(&b.Command.Crons, cronResource, c, b, d)
		},
		Events: api.OneEvent(cronEvent),
	}
}

var cronTarget = &api.Target{Table: fsm.TableCrons, Key: cronKey}

func cronRoutes() []*api.Route {
	const tag, all = "crons", "/v1/groups/{group}/crons"
	const one = all + "/{cron}"
	return []*api.Route{
		{ID: "list-crons", Method: http.MethodGet, Path: "/v1/crons", Tag: tag, Summary: "List the crons of all groups, with their next starts",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[client.CronItem]{}, Handle: listCrons},
		{ID: "list-group-crons", Method: http.MethodGet, Path: all, Tag: tag, Summary: "List a group's crons, with their next starts",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[client.CronItem]{}, Handle: listGroupCrons},
		{ID: "get-cron", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a cron with its last results",
			Access: api.Viewer, Read: true, Answer: fsm.Cron{}, ETag: api.ETagOfRow, Handle: getCron},
		{ID: "put-cron", Method: http.MethodPut, Path: one, Tag: tag, Summary: "Create or replace a cron",
			Access: api.Deployer, Write: true, Conditional: true, Body: fsm.Cron{}, Answer: fsm.Cron{}, ETag: api.ETagOfRow, Handle: cronResource.Put},
		{ID: "patch-cron", Method: http.MethodPatch, Path: one, Tag: tag, Summary: "Update fields of a cron (JSON merge patch)",
			Access: api.Deployer, Write: true, Conditional: true, Body: fsm.Cron{}, Media: api.MergePatch, Answer: fsm.Cron{}, ETag: api.ETagOfRow, Handle: cronResource.Patch},
		{ID: "delete-cron", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Delete a cron; a run that has begun continues",
			Access: api.Deployer, Write: true, Conditional: true, Status: http.StatusNoContent, Handle: deleteCron},
		{ID: "run-cron", Method: http.MethodPost, Path: one + "/run", Tag: tag, Summary: "Run a cron's command now",
			Access: api.Deployer, Write: true, Answer: fsm.Run{}, Status: http.StatusAccepted, Target: cronTarget, Handle: runCron},
		{ID: "reset-cron", Method: http.MethodPost, Path: one + "/reset", Tag: tag, Summary: "Set back a schedule that is ahead of the nodes' clocks",
			Access: api.Deployer, Write: true, Answer: fsm.Cron{}, Target: cronTarget, ETag: api.ETagOfRow, Handle: resetCron},
	}
}

func crons(s *fsm.State) *fsm.Table[fsm.Cron] { return &s.Crons }

func cronKey(c *api.Call) string { return c.Param("group") + "/" + c.Param("cron") }

// cronItems returns the function that completes the crons of a state for a listing.
func cronItems(c *api.Call, s *fsm.State) func(*fsm.Cron) *client.CronItem {
	now := c.Cluster().Now()
	return func(row *fsm.Cron) *client.CronItem {
		item := &client.CronItem{Cron: *row, NextStartAt: cron.NextStart(row), Failing: row.Status.IsFailing(now)}
		for _, r := range s.LivingCronRuns(row) {
			item.Running = append(item.Running, r.ID)
		}
		return item
	}
}

func listCrons(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	return api.ListPage(c, p, api.MapRows(s.Crons.From(p.FirstKey()), cronItems(c, s)), nil, nil)
}

func listGroupCrons(c *api.Call) error {
	p, s, g, err := c.GroupPage()
	if err != nil {
		return err
	}

	skip := func(key string) bool { return key <= p.After }
	return api.ListPage(c, p, api.MapRows(s.Crons.Prefix(g.Name+"/"), cronItems(c, s)), skip, nil)
}

func getCron(c *api.Call) error {
	return api.Show(c, func(c *api.Call, s *fsm.State) (*fsm.Cron, error) {
		return s.LookupCron(c.Param("group"), c.Param("cron"))
	})
}

// cronResource is how crons are written. It is never changed.
var cronResource = api.Resource[fsm.Cron]{Noun: "cron", Command: fsm.PutCron{}.Name(), Table: crons, Key: cronKey, Read: readCron}

func readCron(c *api.Call, body api.Decoder) (func(*uint64) fsm.Command, error) {
	var row fsm.Cron
	var sentName, sentGroup string
	err := body(&row, func() {
		sentName, sentGroup = row.Name, row.Group
		row.Group, row.Name = c.Param("group"), c.Param("cron")
		row.Status, row.CreatedAt, row.Revision = fsm.CronStatus{}, time.Time{}, 0
		row.At = calendar.Expand(row.At)
	})
	err = api.SameName("cron", "name", c.Param("cron"), sentName, err)
	err = api.SameName("cron", "group", c.Param("group"), sentGroup, err)
	if err != nil {
		return nil, err
	}

	if err := row.Validate(); err != nil { // it bounds what is parsed
		return nil, err
	}
	if err := checkSchedule(c, &row); err != nil {
		return nil, err
	}
	return func(revision *uint64) fsm.Command { return fsm.PutCron{Cron: row, IfRevision: revision} }, nil
}

// checkSchedule checks what the state machine must not: the expression and the time zone. A stored schedule
// passes, so that a cron which this node cannot parse can be paused, and does not block an apply.
func checkSchedule(c *api.Call, row *fsm.Cron) error {
	stored, exists := c.Cluster().State().Crons.Get(row.Key())
	if exists && stored.At == row.At && stored.TimeZone == row.TimeZone {
		return nil
	}

	return CheckCalendar(c, "cron", row.Key(), row.At, row.TimeZone)
}

// CheckCalendar checks the fields "at" and "timeZone" of a resource.
func CheckCalendar(c *api.Call, noun, key, at, zone string) error {
	var problems []fsm.FieldError
	atErr, zoneErr := calendar.Check(at, zone, c.Cluster().Now())
	atErr = cmp.Or(atErr, calendar.CheckSteps(at))
	if atErr != nil {
		problems = append(problems, fsm.FieldError{Field: "at", Message: atErr.Error()})
	}
	if zoneErr != nil {
		problems = append(problems, fsm.FieldError{Field: "timeZone", Message: zoneErr.Error()})
	}

	if len(problems) > 0 {
		return &fsm.Error{Kind: fsm.Invalid, Noun: noun, Key: key, Message: "is not valid", Fields: problems}
	}
	return nil
}

func deleteCron(c *api.Call) error {
	revision, err := c.Condition()
	if err != nil {
		return err
	}
	return c.Remove(fsm.DeleteCron{Group: c.Param("group"), Cron: c.Param("cron"), IfRevision: revision})
}

func runCron(c *api.Call) error {
	return rolloutapi.CreateRun(c, fsm.RunCron{Group: c.Param("group"), Cron: c.Param("cron")})
}

func resetCron(c *api.Call) error {
	return api.Save(c, fsm.ResetCron{Group: c.Param("group"), Cron: c.Param("cron")}, crons, cronKey(c))
}
