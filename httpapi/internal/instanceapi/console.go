package instanceapi

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/coder/websocket"

	"github.com/pacelinehq/paceline/client/console"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/signin"
)

// closeConsole stands in the audit trail for the end of a console.
const closeConsole = "close-console"

// Consoles reaches the nodes that run the commands of consoles.
type Consoles interface {
	// OpenConsole sends a request to an instance's node. index is that of the command that has admitted the client.
	OpenConsole(ctx context.Context, i *fsm.Instance, index uint64, req console.Request) (*console.Conn, error)
}

// ConsoleRoutes returns the routes that run a command inside an instance.
func (h *Handlers) ConsoleRoutes() []*api.Route {
	return []*api.Route{
		{ID: "open-group-console", Method: http.MethodGet, Path: "/v1/groups/{group}/console", Tag: "instances",
			Summary: "Run a command inside one of a group's instances, over a WebSocket",
			Access:  api.Deployer, Stream: true, Status: http.StatusSwitchingProtocols, Handle: h.openConsole},
		{ID: "open-console", Method: http.MethodGet, Path: "/v1/instances/{instance}/console", Tag: "instances",
			Summary: "Run a command inside an instance, or attach to an interactive run, over a WebSocket",
			Access:  api.Deployer, Stream: true, Status: http.StatusSwitchingProtocols, Handle: h.openConsole},
	}
}

// openConsole upgrades the connection, and passes its messages to and from the instance's node.
func (h *Handlers) openConsole(c *api.Call) error {
	if err := refuseBrowsers(c); err != nil {
		c.Note(err)
		return err
	}
	if err := checkUpgrade(c.Request()); err != nil {
		return err
	}
	if h.deps.Consoles == nil {
		return api.Unavailable("does not serve consoles")
	}

	return c.Stream(func(out *api.Stream) error {
		done := out.DelayShutdown()
		defer done()

		c.Headers(c.Writer().Header())
		ws, err := websocket.Accept(c.Writer(), c.Request(), &websocket.AcceptOptions{Subprotocols: []string{console.Subprotocol}})
		if err != nil {
			return nil // it has responded
		}

		ctx, cancel := consoleContext(c, out)
		defer cancel()
		h.relayConsole(ctx, c, console.OverWebSocket(ws))
		return nil
	})
}

// refuseBrowsers keeps out every web page, also the cluster's own. Browsers let any page open a WebSocket
// to any address, but always name its origin.
func refuseBrowsers(c *api.Call) error {
	header := c.Request().Header
	if len(header.Values("Origin")) > 0 || len(header.Values(signin.Header)) > 0 {
		return fsm.Errorf(fsm.Forbidden, "", "", "a web page cannot open a console").
			WithHint("use paceline exec, or a client that sends no Origin header")
	}
	return nil
}

func checkUpgrade(r *http.Request) error {
	if r.ProtoMajor != 1 || api.WasHead(r) || !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		return fsm.Errorf(fsm.Invalid, "console", "", "needs a WebSocket over HTTP/1.1").
			WithHint("use paceline exec; a proxy in front of the API must pass on the Upgrade header")
	}
	return nil
}

// consoleContext returns a context that ends with a stream's, or when this node is cut off, and has the reason as its cause.
func consoleContext(c *api.Call, out *api.Stream) (context.Context, context.CancelFunc) {
	explained, explain := context.WithCancelCause(context.WithoutCancel(out.Ctx))
	release := context.AfterFunc(out.Ctx, func() { explain(whyEnded(c, out)) })

	ctx, cancel := console.WhileInContact(explained, c.Node(), c.Cluster())
	return ctx, func() {
		release()
		cancel()
		explain(nil)
	}
}

func whyEnded(c *api.Call, out *api.Stream) error {
	if out.IsShuttingDown() {
		return console.ErrShutdown(c.Node())
	}
	if err := out.CheckToken(); err != nil {
		return err
	}
	return fsm.Errorf(fsm.Unauthorized, "", "", "the token has expired, or node %s has reloaded its credentials", c.Node())
}

func (h *Handlers) relayConsole(ctx context.Context, c *api.Call, client *console.Conn) {
	var req console.Request
	stop := context.AfterFunc(ctx, client.Close)
	err := client.ReadOpen(&req)
	stop()
	if err != nil {
		client.Refuse(err)
		return
	}

	admitted, err := h.admitConsole(ctx, c, req)
	if err != nil {
		p := c.Problem(err)
		client.Refuse(&console.Failure{Code: p.Code, Detail: p.Detail, Hint: p.Hint, Status: p.Status, Errors: p.Errors})
		return
	}
	defer h.noteClosed(c, admitted)

	node, err := h.deps.Consoles.OpenConsole(ctx, admitted.Instance, c.Index, req)
	if err != nil {
		client.Refuse(err)
		return
	}
	console.Relay(ctx, client, node)
}

// admitConsole has the log decide, so that a node that is behind admits nobody whom it should not.
func (h *Handlers) admitConsole(ctx context.Context, c *api.Call, req console.Request) (*fsm.Console, error) {
	if err := req.Check(); err != nil {
		return nil, err
	}

	cmd := fsm.OpenConsole{Group: c.Param("group"), Instance: c.Param("instance"), User: req.User}
	cmd.Variables = strings.Join(slices.Sorted(maps.Keys(req.Environment)), ",")
	if len(req.Command) > 0 {
		cmd.Program = req.Command[0]
	}

	ctx, cancel := context.WithTimeout(fsm.WithActor(ctx, c.Caller.Actor()), h.deps.WriteTimeout)
	defer cancel()
	ctx = fsm.WithClient(ctx, c.Client())

	res, err := c.Cluster().Propose(ctx, cmd)
	if fsm.KindOf(err) == fsm.UnknownOutcome { // the command changes nothing, so its outcome does not matter
		return nil, fsm.Errorf(fsm.NoLeader, "console", "", "was not opened, because the leader did not respond").WithHint("try again")
	}
	if err != nil {
		return nil, err
	}
	admitted, is := res.Value.(*fsm.Console)
	if !is {
		return nil, api.Unavailable("is behind the cluster, and cannot open a console")
	}
	c.Index = res.Index
	return admitted, nil
}

// noteClosed records the end of a console, with the request ID of its opening.
func (h *Handlers) noteClosed(c *api.Call, admitted *fsm.Console) {

	record := fsm.AuditRecord{Actor: c.Caller.Label(), Client: c.Client()}
	record.Route = closeConsole
	admitted.Describe(&record)
	h.deps.Audit(record)
}
