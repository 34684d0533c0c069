package accessapi

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/limits"
)

// Inviter makes invitations to the cluster.
type Inviter interface {
	// Invite returns what a machine needs to join, which is kept nowhere.
	Invite(ctx context.Context, uses int, ttl time.Duration) (client.NewInvitation, error)
	// Uninvite revokes an invitation.
	Uninvite(ctx context.Context, id string) error
	// ResetAccess replaces or revokes all credentials.
	ResetAccess(ctx context.Context) error
}

var invitationTarget = &api.Target{Table: fsm.TableInvitations, Key: api.InPath("invitation")}

// InvitationRoutes returns the routes of invitations.
func (h *Handlers) InvitationRoutes() []*api.Route {
	const tag, one = "nodes", "/v1/invitations/{invitation}"
	return []*api.Route{
		{ID: "create-invitation", Method: http.MethodPost, Path: "/v1/invitations", Tag: tag, Summary: "Create an invitation for new nodes to join the cluster",
			Access: api.Admin, Write: true, Body: client.InvitationRequest{}, BodyOptional: true, Answer: client.NewInvitation{}, Status: http.StatusCreated, Handle: h.createInvitation},
		{ID: "list-invitations", Method: http.MethodGet, Path: "/v1/invitations", Tag: tag, Summary: "List open invitations and the nodes that used them",
			Access: api.Viewer, Read: true, Paged: true, Answer: client.List[fsm.Invitation]{}, Handle: listInvitations},
		{ID: "delete-invitation", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Revoke an invitation; nodes that already joined are not affected",
			Access: api.Admin, Write: true, Status: http.StatusNoContent, Target: invitationTarget, Handle: h.deleteInvitation},
	}
}

func (h *Handlers) createInvitation(c *api.Call) error {
	var req client.InvitationRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	made, err := h.deps.Inviter.Invite(c.Ctx, cmp.Or(req.Uses, limits.DefaultInvitationUses), cmp.Or(req.TTL.Std(), limits.DefaultInvitationTTL))
	if err != nil {
		return err
	}
	return c.JSON(http.StatusCreated, made)
}

func listInvitations(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	return api.ListPage(c, p, s.Invitations.From(p.FirstKey()), nil, nil)
}

func (h *Handlers) deleteInvitation(c *api.Call) error {
	if err := h.deps.Inviter.Uninvite(c.Ctx, c.Param("invitation")); err != nil {
		return err
	}
	return c.Empty(http.StatusNoContent)
}

// noInviter stands in on a node that cannot invite others.
type noInviter struct{}

func (noInviter) Invite(context.Context, int, time.Duration) (client.NewInvitation, error) {
	return client.NewInvitation{}, errNoInviter()
}

func (noInviter) Uninvite(context.Context, string) error { return errNoInviter() }

func (noInviter) ResetAccess(context.Context) error { return errNoInviter() }

func errNoInviter() error {
	return fsm.Errorf(fsm.Unavailable, "invitations", "", "cannot be created on this node")
}
