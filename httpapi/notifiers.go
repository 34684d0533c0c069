package httpapi

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// notifierTestTimeout leaves a receiver its 10 s, and is below the client's default timeout.
const notifierTestTimeout = 14 * time.Second

// Notifiers makes the requests of notifiers. No result contains any part of a URL.
type Notifiers interface {
	// CheckURL returns an error unless a secret holds a URL.
	CheckURL(ctx context.Context, s *fsm.State, secret string) error
	// Test sends a test message and a heartbeat.
	Test(ctx context.Context, s *fsm.State, n *fsm.Notifier) client.NotifierTest
}

var notifierAPI = kindAPI{
	name: fsm.KindNotifier, routes: notifierRoutes, plainNoun: fsm.KindNotifier,
	add: func(b *batch, c *call, d client.Description) error {
		return appendPut(&b.command.Notifiers, notifierResource, c, b, d)
	},
}

func notifierRoutes() []*route {
	const tag, all = "notifiers", "/v1/notifiers"
	const one = all + "/{notifier}"
	return []*route{
		{id: "list-notifiers", method: http.MethodGet, path: all, tag: tag, summary: "List the notifiers with the state of their deliveries",
			access: Viewer, read: true, paged: true, answer: client.List[client.NotifierItem]{}, handle: listNotifiers},
		{id: "get-notifier", method: http.MethodGet, path: one, tag: tag, summary: "Read a notifier",
			access: Viewer, read: true, answer: fsm.Notifier{}, etag: etagOfRow, handle: getNotifier},
		{id: "put-notifier", method: http.MethodPut, path: one, tag: tag, summary: "Create or replace a notifier",
			access: Admin, write: true, conditional: true, body: fsm.Notifier{}, answer: fsm.Notifier{}, etag: etagOfRow, handle: notifierResource.put},
		{id: "patch-notifier", method: http.MethodPatch, path: one, tag: tag, summary: "Update fields of a notifier (JSON merge patch)",
			access: Admin, write: true, conditional: true, body: fsm.Notifier{}, media: mergePatch, answer: fsm.Notifier{}, etag: etagOfRow, handle: notifierResource.patch},
		{id: "delete-notifier", method: http.MethodDelete, path: one, tag: tag, summary: "Delete a notifier with its undelivered events",
			access: Admin, write: true, conditional: true, status: http.StatusNoContent, handle: deleteNotifier},
		{id: "test-notifier", method: http.MethodPost, path: one + "/test", tag: tag, summary: "Send a test message and a heartbeat from the node that receives this request",
			access: Admin, write: true, noted: true, timeout: notifierTestTimeout, answer: client.NotifierTest{}, target: notifierTarget, handle: testNotifier},
	}
}

func listNotifiers(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}

	withState := func(n *fsm.Notifier) *client.NotifierItem {
		item := &client.NotifierItem{Notifier: *n}
		if state, exists := s.NotifierStates.Get(n.Name); exists {
			item.State = *state
		}
		return item
	}
	return list(c, p, each(s.Notifiers.From(p.from()), withState), nil, nil)
}

func getNotifier(c *call) error {
	return show(c, func(s *fsm.State) (*fsm.Notifier, error) { return s.Notifiers.Lookup(c.param("notifier")) })
}

// notifierResource is how notifiers are written. It is never changed.
var notifierResource = resource[fsm.Notifier]{
	noun: "notifier", command: fsm.PutNotifier{}.Name(),
	table: func(s *fsm.State) *fsm.Table[fsm.Notifier] { return &s.Notifiers },
	key:   func(c *call) string { return c.param("notifier") },
	read:  readNotifier,
}

func readNotifier(c *call, body decoder) (func(*uint64) fsm.Command, error) {
	var n fsm.Notifier
	var sent string
	name := c.param("notifier")
	err := body(&n, func() {
		sent, n.Name = n.Name, name
		n.ClusterID, n.Revision, n.CreatedAt, n.UpdatedAt = "", 0, time.Time{}, time.Time{}
	})
	if err := sameName("notifier", "name", name, sent, err); err != nil {
		return nil, err
	}

	// Apply checks this too, but a URL in place of a secret's name must not reach the log.
	if err := n.Validate(); err != nil {
		return nil, err
	}
	if err := c.confirmRefusal(func(s *fsm.State) error { return c.checkURLs(s, &n) }); err != nil {
		return nil, err
	}
	return func(revision *uint64) fsm.Command { return fsm.PutNotifier{Notifier: n, IfRevision: revision} }, nil
}

// checkURLs refuses secrets that hold no URL. Those that the notifier has already pass, so that a
// broken notifier can be paused, and does not block an apply.
func (c *call) checkURLs(s *fsm.State, n *fsm.Notifier) error {
	if c.s.cfg.Notifiers == nil {
		return unavailable("does not support notifiers")
	}

	for _, secret := range n.Secrets() {
		if slices.Contains(s.NotifiersOfSecret(secret), n.Name) {
			continue
		}
		if err := c.s.cfg.Notifiers.CheckURL(c.ctx, s, secret); err != nil {
			return err
		}
	}
	return nil
}

func deleteNotifier(c *call) error {
	revision, err := c.condition(nil)
	if err != nil {
		return err
	}
	return c.remove(fsm.DeleteNotifier{Notifier: c.param("notifier"), IfRevision: revision})
}

// testNotifier reads a strong state, so that it tests a URL which another node has just stored.
func testNotifier(c *call) error {
	if c.s.cfg.Notifiers == nil {
		return unavailable("does not support notifiers")
	}
	s, err := c.fresh(c.s.cfg.Cluster.StrongState)
	if err != nil {
		return err
	}
	n, err := s.Notifiers.Lookup(c.param("notifier"))
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, c.s.cfg.Notifiers.Test(c.ctx, s, n))
}
