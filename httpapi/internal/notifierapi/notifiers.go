package notifierapi

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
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

// Kind returns the API of notifiers.
func (h *Handlers) Kind() api.Kind {
	return api.Kind{
		Name: fsm.KindNotifier, Routes: h.notifierRoutes,
		Add: func(b *api.Batch, c *api.Call, d client.Description) error {
			return api.AppendPut(&b.Command.Notifiers, h.notifierResource, c, b, d)
		},
	}
}

var notifierTarget = &api.Target{Table: fsm.TableNotifiers, Key: api.InPath("notifier")}

func (h *Handlers) notifierRoutes() []*api.Route {
	const tag, all = "notifiers", "/v1/notifiers"
	const one = all + "/{notifier}"
	return []*api.Route{
		{ID: "list-notifiers", Method: http.MethodGet, Path: all, Tag: tag, Summary: "List the notifiers with the state of their deliveries",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[client.NotifierItem]{}, Handle: listNotifiers},
		{ID: "get-notifier", Method: http.MethodGet, Path: one, Tag: tag, Summary: "Read a notifier",
			Access: api.Viewer, Read: true, Answer: fsm.Notifier{}, ETag: api.ETagOfRow, Handle: getNotifier},
		{ID: "put-notifier", Method: http.MethodPut, Path: one, Tag: tag, Summary: "Create or replace a notifier",
			Access: api.Admin, Write: true, Conditional: true, Body: fsm.Notifier{}, Answer: fsm.Notifier{}, ETag: api.ETagOfRow, Handle: h.notifierResource.Put},
		{ID: "patch-notifier", Method: http.MethodPatch, Path: one, Tag: tag, Summary: "Update fields of a notifier (JSON merge patch)",
			Access: api.Admin, Write: true, Conditional: true, Body: fsm.Notifier{}, Media: api.MergePatch, Answer: fsm.Notifier{}, ETag: api.ETagOfRow, Handle: h.notifierResource.Patch},
		{ID: "delete-notifier", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Delete a notifier with its undelivered events",
			Access: api.Admin, Write: true, Conditional: true, Status: http.StatusNoContent, Handle: deleteNotifier},
		{ID: "test-notifier", Method: http.MethodPost, Path: one + "/test", Tag: tag, Summary: "Send a test message and a heartbeat from the node that receives this request",
			Access: api.Admin, Write: true, Noted: true, Timeout: notifierTestTimeout, Answer: client.NotifierTest{}, Target: notifierTarget, Handle: h.withNotifiers(h.testNotifier)},
	}
}

func listNotifiers(c *api.Call) error {
	p, s, err := c.StatePage()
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
	return api.ListPage(c, p, api.MapRows(s.Notifiers.From(p.FirstKey()), withState), nil, nil)
}

func getNotifier(c *api.Call) error {
	return api.Show(c, func(c *api.Call, s *fsm.State) (*fsm.Notifier, error) { return s.Notifiers.Lookup(c.Param("notifier")) })
}

// notifierResource is how notifiers are written. It is never changed.
func (h *Handlers) newNotifierResource() api.Resource[fsm.Notifier] {
	return api.Resource[fsm.Notifier]{
		Noun: "notifier", Command: fsm.PutNotifier{}.Name(),
		Table: func(s *fsm.State) *fsm.Table[fsm.Notifier] { return &s.Notifiers },
		Key:   func(c *api.Call) string { return c.Param("notifier") },
		Read:  h.readNotifier,
	}
}

func (h *Handlers) readNotifier(c *api.Call, body api.Decoder) (func(*uint64) fsm.Command, error) {
	var n fsm.Notifier
	var sent string
	name := c.Param("notifier")
	err := body(&n, func() {
		sent, n.Name = n.Name, name
		n.ClusterID, n.Revision, n.CreatedAt, n.UpdatedAt = "", 0, time.Time{}, time.Time{}
	})
	if err := api.SameName("notifier", "name", name, sent, err); err != nil {
		return nil, err
	}

	// Apply checks this too, but a URL in place of a secret's name must not reach the log.
	if err := n.Validate(); err != nil {
		return nil, err
	}
	if err := c.ConfirmRefusal(func(s *fsm.State) error { return h.checkURLs(c, s, &n) }); err != nil {
		return nil, err
	}
	return func(revision *uint64) fsm.Command { return fsm.PutNotifier{Notifier: n, IfRevision: revision} }, nil
}

// checkURLs refuses secrets that hold no URL. Those that the notifier has already pass, so that a
// broken notifier can be paused, and does not block an apply.
func (h *Handlers) checkURLs(c *api.Call, s *fsm.State, n *fsm.Notifier) error {
	if h.deps.Notifiers == nil {
		return errNoNotifiers()
	}

	for _, secret := range n.Secrets() {
		if slices.Contains(s.NotifiersOfSecret(secret), n.Name) {
			continue
		}
		if err := h.deps.Notifiers.CheckURL(c.Ctx, s, secret); err != nil {
			return err
		}
	}
	return nil
}

func deleteNotifier(c *api.Call) error {
	revision, err := c.Condition()
	if err != nil {
		return err
	}
	return c.Remove(fsm.DeleteNotifier{Notifier: c.Param("notifier"), IfRevision: revision})
}

// testNotifier reads a strong state, so that it tests a URL which another node has just stored.
func (h *Handlers) testNotifier(c *api.Call) error {
	s, err := c.StrongState()
	if err != nil {
		return err
	}
	n, err := s.Notifiers.Lookup(c.Param("notifier"))
	if err != nil {
		return err
	}
	return c.JSON(http.StatusOK, h.deps.Notifiers.Test(c.Ctx, s, n))
}
