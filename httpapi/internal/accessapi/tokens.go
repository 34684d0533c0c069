package accessapi

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

var tokenTarget = &api.Target{Table: fsm.TableTokens, Key: api.InPath("token")}

// TokenRoutes returns the routes of tokens, signing in and the cluster's CA.
func (h *Handlers) TokenRoutes() []*api.Route {
	const tag, one = "tokens", "/v1/tokens/{token}"
	return []*api.Route{
		{ID: "create-token", Method: http.MethodPost, Path: "/v1/tokens", Tag: tag, Summary: "Create an API token",
			Access: api.Admin, Write: true, Body: client.TokenRequest{}, Answer: client.NewToken{}, Status: http.StatusCreated, Handle: h.createToken},
		{ID: "list-tokens", Method: http.MethodGet, Path: "/v1/tokens", Tag: tag, Summary: "List the tokens, without their secrets",
			Access: api.Admin, Read: true, Paged: true, Answer: client.List[fsm.Token]{}, Handle: listTokens},
		{ID: "delete-token", Method: http.MethodDelete, Path: one, Tag: tag, Summary: "Revoke a token and close its streams",
			Access: api.Admin, Write: true, Status: http.StatusNoContent, Target: tokenTarget, Handle: deleteToken},
		{ID: "reset-access", Noted: true, Method: http.MethodPost, Path: "/v1/cluster/reset-access", Tag: tag, Summary: "Revoke all tokens and invitations, and replace the cluster key and CA",
			Access: api.Admin, Write: true, Status: http.StatusNoContent, Handle: h.resetAccess},
		{ID: "get-authority", Method: http.MethodGet, Path: "/v1/cluster/authority", Tag: tag, Summary: "Get the cluster's CA certificate in PEM format",
			Access: api.Public, Produces: pemFile, Handle: h.getAuthority},
		{ID: "sign-in", Noted: true, Method: http.MethodPost, Path: "/v1/session", Tag: tag, Summary: "Sign in to the web UI with a token; the session is split between a cookie and a value returned to the page",
			Access: api.Viewer, Answer: client.SignedIn{}, Headers: []string{"Set-Cookie"}, Handle: h.signIn},
		{ID: "sign-out", Method: http.MethodDelete, Path: "/v1/session", Tag: tag, Summary: "Sign out of the web UI",
			Access: api.Viewer, Status: http.StatusNoContent, Handle: h.signOut},
		{ID: "whoami", Method: http.MethodGet, Path: "/v1/whoami", Tag: tag, Summary: "Get the caller's role and permitted operations",
			Access: api.Viewer, Early: true, Answer: client.Caller{}, Handle: h.whoami},
	}
}

func (h *Handlers) createToken(c *api.Call) error {
	var req client.TokenRequest
	if err := c.Body(&req, nil); err != nil {
		return err
	}
	if err := c.Admit(); err != nil { // the cluster may have closed while the body was on its way
		return err
	}
	var mark []byte
	if h.deps.Authority != nil {
		authority, err := h.deps.Authority(c.Ctx)
		if err != nil {
			return err
		}
		mark = fsm.MarkOf(authority.RawSubjectPublicKeyInfo)
	}
	var random [32]byte
	rand.Read(random[:])
	text, hash := fsm.NewTokenText(req.Name, random, mark)
	cmd := fsm.CreateToken{Token: fsm.Token{Name: req.Name, Hash: hash, Role: req.Role, Groups: req.Groups, Data: req.Data}, TTL: req.TTL}
	res, err := c.Cluster().Propose(c.Ctx, cmd)
	if err != nil {
		return err
	}
	made, is := res.Value.(*fsm.Token)
	if !is || made.Actor() != cmd.Token.Actor() { // the request got a response before
		return fsm.Errorf(fsm.Conflict, "token", req.Name, "already exists, and its secret cannot be shown again").WithHint("delete it and create a new one")
	}
	return c.JSON(http.StatusCreated, client.NewToken{Token: text, Name: made.Name, ExpiresAt: made.ExpiresAt})
}

func listTokens(c *api.Call) error {
	p, s, err := c.StatePage()
	if err != nil {
		return err
	}
	return api.ListPage(c, p, api.MapRows(s.Tokens.From(p.FirstKey()), hideToken), nil, nil)
}

func hideToken(t *fsm.Token) *fsm.Token {
	shown := *t
	shown.Hash = nil
	return &shown
}

func deleteToken(c *api.Call) error {
	if _, err := c.Cluster().Propose(c.Ctx, fsm.DeleteToken{Token: c.Param("token")}); err != nil {
		return err
	}
	return c.Empty(http.StatusNoContent)
}

func (h *Handlers) resetAccess(c *api.Call) error {
	if err := h.deps.Inviter.ResetAccess(c.Ctx); err != nil {
		return err
	}
	return c.Empty(http.StatusNoContent)
}

const pemFile = "application/x-pem-file"

func (h *Handlers) getAuthority(c *api.Call) error {
	if h.deps.Authority == nil {
		return fsm.Errorf(fsm.NotFound, "CA", "", "does not exist: the cluster has no key").WithHint("see docs/security.md for how to secure the cluster")
	}
	authority, err := h.deps.Authority(c.Ctx)
	if err != nil {
		return err
	}
	c.Send(http.StatusOK, []string{pemFile}, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Raw}))
	return nil
}

func (h *Handlers) signIn(c *api.Call) error {
	page := h.deps.SignIns.Begin(c.Writer(), c.Request(), c.Caller, time.Now())
	return c.JSON(http.StatusOK, client.SignedIn{Session: page, Role: c.Caller.Role})
}

func (h *Handlers) signOut(c *api.Call) error {
	h.deps.SignIns.End(c.Request(), time.Now())
	return c.Empty(http.StatusNoContent)
}

// Authority returns the certificate of who vouches for the nodes.
type Authority func(context.Context) (*x509.Certificate, error)
