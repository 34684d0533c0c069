package httpapi

import (
	"cmp"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/cron"
	"github.com/pacelinehq/paceline/internal/cron/calendar"
)

var cronAPI = kindAPI{
	name: fsm.KindCron, routes: cronRoutes,
	add: func(b *batch, c *call, d client.Description) error {
		return appendPut(&b.command.Crons, cronResource, c, b, d)
	},
	events: oneEvent(cronEvent),
}

func cronRoutes() []*route {
	const tag, all = "crons", "/v1/groups/{group}/crons"
	const one = all + "/{cron}"
	return []*route{
		{id: "list-crons", method: http.MethodGet, path: "/v1/crons", tag: tag, summary: "List the crons of all groups, with their next starts",
			access: Viewer, read: true, paged: true, answer: client.List[client.CronItem]{}, handle: listCrons},
		{id: "list-group-crons", method: http.MethodGet, path: all, tag: tag, summary: "List a group's crons, with their next starts",
			access: Viewer, read: true, paged: true, answer: client.List[client.CronItem]{}, handle: listGroupCrons},
		{id: "get-cron", method: http.MethodGet, path: one, tag: tag, summary: "Read a cron with its last results",
			access: Viewer, read: true, answer: fsm.Cron{}, etag: etagOfRow, handle: getCron},
		{id: "put-cron", method: http.MethodPut, path: one, tag: tag, summary: "Create or replace a cron",
			access: Deployer, write: true, conditional: true, body: fsm.Cron{}, answer: fsm.Cron{}, etag: etagOfRow, handle: cronResource.put},
		{id: "patch-cron", method: http.MethodPatch, path: one, tag: tag, summary: "Update fields of a cron (JSON merge patch)",
			access: Deployer, write: true, conditional: true, body: fsm.Cron{}, media: mergePatch, answer: fsm.Cron{}, etag: etagOfRow, handle: cronResource.patch},
		{id: "delete-cron", method: http.MethodDelete, path: one, tag: tag, summary: "Delete a cron; a run that has begun continues",
			access: Deployer, write: true, conditional: true, status: http.StatusNoContent, handle: deleteCron},
		{id: "run-cron", method: http.MethodPost, path: one + "/run", tag: tag, summary: "Run a cron's command now",
			access: Deployer, write: true, answer: fsm.Run{}, status: http.StatusAccepted, target: cronTarget, handle: runCron},
		{id: "reset-cron", method: http.MethodPost, path: one + "/reset", tag: tag, summary: "Set back a schedule that is ahead of the nodes' clocks",
			access: Deployer, write: true, answer: fsm.Cron{}, target: cronTarget, etag: etagOfRow, handle: resetCron},
	}
}

func crons(s *fsm.State) *fsm.Table[fsm.Cron] { return &s.Crons }

func (c *call) cronKey() string { return c.param("group") + "/" + c.param("cron") }

// cronItems returns the function that completes the crons of a state for a listing.
func (c *call) cronItems(s *fsm.State) func(*fsm.Cron) *client.CronItem {
	now := c.s.cfg.Cluster.Now()
	return func(row *fsm.Cron) *client.CronItem {
		item := &client.CronItem{Cron: *row, NextStartAt: cron.NextStart(row), Failing: row.Status.IsFailing(now)}
		for _, r := range s.LivingCronRuns(row) {
			item.Running = append(item.Running, r.ID)
		}
		return item
	}
}

func listCrons(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	return list(c, p, each(s.Crons.From(p.from()), c.cronItems(s)), nil, nil)
}

func listGroupCrons(c *call) error {
	p, s, g, err := c.groupPage()
	if err != nil {
		return err
	}

	skip := func(key string) bool { return key <= p.after }
	return list(c, p, each(s.Crons.Prefix(g.Name+"/"), c.cronItems(s)), skip, nil)
}

func getCron(c *call) error {
	return show(c, func(s *fsm.State) (*fsm.Cron, error) { return s.LookupCron(c.param("group"), c.param("cron")) })
}

// cronResource is how crons are written. It is never changed.
var cronResource = resource[fsm.Cron]{noun: "cron", command: fsm.PutCron{}.Name(), table: crons, key: (*call).cronKey, read: readCron}

func readCron(c *call, body decoder) (func(*uint64) fsm.Command, error) {
	var row fsm.Cron
	var sentName, sentGroup string
	err := body(&row, func() {
		sentName, sentGroup = row.Name, row.Group
		row.Group, row.Name = c.param("group"), c.param("cron")
		row.Status, row.CreatedAt, row.Revision = fsm.CronStatus{}, time.Time{}, 0
		row.At = calendar.Expand(row.At)
	})
	err = sameName("cron", "name", c.param("cron"), sentName, err)
	err = sameName("cron", "group", c.param("group"), sentGroup, err)
	if err != nil {
		return nil, err
	}

	if err := row.Validate(); err != nil { // it bounds what is parsed
		return nil, err
	}
	if err := c.checkSchedule(&row); err != nil {
		return nil, err
	}
	return func(revision *uint64) fsm.Command { return fsm.PutCron{Cron: row, IfRevision: revision} }, nil
}

// checkSchedule checks what the state machine must not: the expression and the time zone. A stored schedule
// passes, so that a cron which this node cannot parse can be paused, and does not block an apply.
func (c *call) checkSchedule(row *fsm.Cron) error {
	stored, exists := c.s.cfg.Cluster.State().Crons.Get(row.Key())
	if exists && stored.At == row.At && stored.TimeZone == row.TimeZone {
		return nil
	}

	return c.checkCalendar("cron", row.Key(), row.At, row.TimeZone)
}

// checkCalendar checks the fields "at" and "timeZone" of a resource.
func (c *call) checkCalendar(noun, key, at, zone string) error {
	var problems []fsm.FieldError
	atErr, zoneErr := calendar.Check(at, zone, c.s.cfg.Cluster.Now())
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

func deleteCron(c *call) error {
	revision, err := c.condition(nil)
	if err != nil {
		return err
	}
	return c.remove(fsm.DeleteCron{Group: c.param("group"), Cron: c.param("cron"), IfRevision: revision})
}

func runCron(c *call) error {
	return c.createRun(fsm.RunCron{Group: c.param("group"), Cron: c.param("cron")})
}

func resetCron(c *call) error {
	return save(c, fsm.ResetCron{Group: c.param("group"), Cron: c.param("cron")}, crons, c.cronKey())
}
