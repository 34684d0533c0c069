package httpapi

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func tokenRoutes() []*route {
	const tag, one = "tokens", "/v1/tokens/{token}"
	return []*route{
		{id: "create-token", method: http.MethodPost, path: "/v1/tokens", tag: tag, summary: "Create an API token",
			access: Admin, write: true, body: client.TokenRequest{}, answer: client.NewToken{}, status: http.StatusCreated, handle: createToken},
		{id: "list-tokens", method: http.MethodGet, path: "/v1/tokens", tag: tag, summary: "List the tokens, without their secrets",
			access: Admin, read: true, paged: true, answer: client.List[fsm.Token]{}, handle: listTokens},
		{id: "delete-token", method: http.MethodDelete, path: one, tag: tag, summary: "Revoke a token and close its streams",
			access: Admin, write: true, status: http.StatusNoContent, target: tokenTarget, handle: deleteToken},
		{id: "reset-access", noted: true, method: http.MethodPost, path: "/v1/cluster/reset-access", tag: tag, summary: "Revoke all tokens and invitations, and replace the cluster key and CA",
			access: Admin, write: true, status: http.StatusNoContent, handle: resetAccess},
		{id: "get-authority", method: http.MethodGet, path: "/v1/cluster/authority", tag: tag, summary: "Get the cluster's CA certificate in PEM format",
			access: Public, produces: pemFile, handle: getAuthority},
		{id: "sign-in", noted: true, method: http.MethodPost, path: "/v1/session", tag: tag, summary: "Sign in to the web UI with a token; the session is split between a cookie and a value returned to the page",
			access: Viewer, answer: client.SignedIn{}, headers: []string{"Set-Cookie"}, handle: signIn},
		{id: "sign-out", method: http.MethodDelete, path: "/v1/session", tag: tag, summary: "Sign out of the web UI",
			access: Viewer, status: http.StatusNoContent, handle: signOut},
		{id: "whoami", method: http.MethodGet, path: "/v1/whoami", tag: tag, summary: "Get the caller's role and permitted operations",
			access: Viewer, answer: client.Caller{}, handle: whoami},
	}
}

func createToken(c *call) error {
	var req client.TokenRequest
	if err := c.body(&req, nil); err != nil {
		return err
	}
	if err := c.admit(); err != nil { // the cluster may have closed while the body was on its way
		return err
	}
	var mark []byte
	if c.s.cfg.Authority != nil {
		authority, err := c.s.cfg.Authority(c.ctx)
		if err != nil {
			return err
		}
		mark = fsm.MarkOf(authority.RawSubjectPublicKeyInfo)
	}
	var random [32]byte
	rand.Read(random[:])
	text, hash := fsm.NewTokenText(req.Name, random, mark)
	cmd := fsm.CreateToken{Token: fsm.Token{Name: req.Name, Hash: hash, Role: req.Role, Groups: req.Groups, Data: req.Data}, TTL: req.TTL}
	res, err := c.s.cfg.Cluster.Propose(c.ctx, cmd)
	if err != nil {
		return err
	}
	made, is := res.Value.(*fsm.Token)
	if !is || made.Actor() != cmd.Token.Actor() { // the request was answered before
		return fsm.Errorf(fsm.Conflict, "token", req.Name, "already exists, and its secret cannot be shown again").WithHint("delete it and create a new one")
	}
	return c.json(http.StatusCreated, client.NewToken{Token: text, Name: made.Name, ExpiresAt: made.ExpiresAt})
}

func listTokens(c *call) error {
	p, s, err := c.statePage()
	if err != nil {
		return err
	}
	return list(c, p, each(s.Tokens.From(p.from()), hideToken), nil, nil)
}

func hideToken(t *fsm.Token) *fsm.Token {
	shown := *t
	shown.Hash = nil
	return &shown
}

func deleteToken(c *call) error {
	if _, err := c.s.cfg.Cluster.Propose(c.ctx, fsm.DeleteToken{Token: c.param("token")}); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}

func resetAccess(c *call) error {
	if c.s.cfg.Inviter == nil {
		return errNoInviter()
	}
	if err := c.s.cfg.Inviter.ResetAccess(c.ctx); err != nil {
		return err
	}
	return c.empty(http.StatusNoContent)
}

const pemFile = "application/x-pem-file"

func getAuthority(c *call) error {
	if c.s.cfg.Authority == nil {
		return fsm.Errorf(fsm.NotFound, "CA", "", "does not exist: the cluster has no key").WithHint("see docs/security.md for how to secure the cluster")
	}
	authority, err := c.s.cfg.Authority(c.ctx)
	if err != nil {
		return err
	}
	c.send(http.StatusOK, []string{pemFile}, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authority.Raw}))
	return nil
}

func signIn(c *call) error {
	page := c.s.sessions.Begin(c.gin.Writer, c.gin.Request, c.caller, time.Now())
	return c.json(http.StatusOK, client.SignedIn{Session: page, Role: c.caller.Role})
}

func signOut(c *call) error {
	c.s.sessions.End(c.gin.Request, time.Now())
	return c.empty(http.StatusNoContent)
}

// Authority returns the certificate of who vouches for the nodes.
type Authority func(context.Context) (*x509.Certificate, error)
