package httpapi

import (
	"context"
	"net/http"
	"strings"

	"github.com/coder/websocket"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/console"
	"github.com/pacelinehq/paceline/internal/signin"
)

// closeConsole stands in the audit trail for the end of a console.
const closeConsole = "close-console"

// Consoles reaches the nodes that run the commands of consoles.
type Consoles interface {
	// OpenConsole sends a request to an instance's node. index is that of the command that has admitted the client.
	OpenConsole(ctx context.Context, i *fsm.Instance, index uint64, req console.Request) (*console.Conn, error)
}

func consoleRoutes() []*route {
	return []*route{
		{id: "open-group-console", method: http.MethodGet, path: "/v1/groups/{group}/console", tag: "instances",
			summary: "Run a command inside one of a group's instances, over a WebSocket",
			access:  Deployer, stream: true, status: http.StatusSwitchingProtocols, handle: openConsole},
		{id: "open-console", method: http.MethodGet, path: "/v1/instances/{instance}/console", tag: "instances",
			summary: "Run a command inside an instance, or attach to an interactive run, over a WebSocket",
			access:  Deployer, stream: true, status: http.StatusSwitchingProtocols, handle: openConsole},
	}
}

// openConsole upgrades the connection, and passes its messages to and from the instance's node.
func openConsole(c *call) error {
	if err := c.refuseBrowsers(); err != nil {
		c.note(err)
		return err
	}
	if err := checkUpgrade(c.gin.Request); err != nil {
		return err
	}
	if c.s.cfg.Consoles == nil {
		return unavailable("does not serve consoles")
	}

	return c.stream(func(out *stream) error {
		c.s.workers.Add(1) // the HTTP server forgets an upgraded connection
		defer c.s.workers.Done()

		c.headers(c.gin.Writer.Header())
		ws, err := websocket.Accept(c.gin.Writer, c.gin.Request, &websocket.AcceptOptions{Subprotocols: []string{console.Subprotocol}})
		if err != nil {
			return nil // it has responded
		}

		ctx, cancel := c.consoleContext(out.ctx)
		defer cancel()
		c.relayConsole(ctx, console.OverWebSocket(ws))
		return nil
	})
}

// refuseBrowsers keeps out every web page, also the cluster's own. Browsers let any page open a WebSocket
// to any address, but always name its origin.
func (c *call) refuseBrowsers() error {
	h := c.gin.Request.Header
	if len(h.Values("Origin")) > 0 || len(h.Values(signin.Header)) > 0 {
		return fsm.Errorf(fsm.Forbidden, "", "", "a web page cannot open a console").
			WithHint("use paceline exec, or a client that sends no Origin header")
	}
	return nil
}

func checkUpgrade(r *http.Request) error {
	if r.ProtoMajor != 1 || wasHead(r) || !strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		return fsm.Errorf(fsm.Invalid, "console", "", "needs a WebSocket over HTTP/1.1").
			WithHint("use paceline exec; a proxy in front of the API must pass on the Upgrade header")
	}
	return nil
}

// consoleContext returns a context that ends with a stream's, or when this node is cut off, and has the reason as its cause.
func (c *call) consoleContext(stream context.Context) (context.Context, context.CancelFunc) {
	explained, explain := context.WithCancelCause(context.WithoutCancel(stream))
	release := context.AfterFunc(stream, func() { explain(c.whyEnded()) })

	ctx, cancel := console.WhileInContact(explained, c.s.cfg.Node, c.s.cfg.Cluster)
	return ctx, func() {
		release()
		cancel()
		explain(nil)
	}
}

func (c *call) whyEnded() error {
	if c.s.open.Err() != nil {
		return console.ErrShutdown(c.s.cfg.Node)
	}
	if _, err := c.s.stillValid(c.caller); err != nil {
		return err
	}
	return fsm.Errorf(fsm.Unauthorized, "", "", "the token has expired, or node %s has reloaded its credentials", c.s.cfg.Node)
}

func (c *call) relayConsole(ctx context.Context, client *console.Conn) {
	var req console.Request
	stop := context.AfterFunc(ctx, client.Close)
	err := client.ReadOpen(&req)
	stop()
	if err != nil {
		client.Refuse(err)
		return
	}

	admitted, err := c.admitConsole(ctx, req)
	if err != nil {
		p := c.problem(err)
		client.Refuse(&console.Failure{Code: p.Code, Detail: p.Detail, Hint: p.Hint, Status: p.Status, Errors: p.Errors})
		return
	}
	defer c.noteClosed(admitted)

	node, err := c.s.cfg.Consoles.OpenConsole(ctx, admitted.Instance, c.index, req)
	if err != nil {
		client.Refuse(err)
		return
	}
	console.Relay(ctx, client, node)
}

// admitConsole has the log decide, so that a node that is behind admits nobody whom it should not.
func (c *call) admitConsole(ctx context.Context, req console.Request) (*fsm.Console, error) {
	if err := req.Check(); err != nil {
		return nil, err
	}

	cmd := fsm.OpenConsole{Group: c.param("group"), Instance: c.param("instance")}
	if len(req.Command) > 0 {
		cmd.Program = req.Command[0]
	}

	ctx, cancel := context.WithTimeout(fsm.WithActor(ctx, c.caller.Actor()), c.s.cfg.WriteTimeout)
	defer cancel()
	if c.s.cfg.Cluster.State().Level() >= fsm.LevelAudit {
		ctx = fsm.WithClient(ctx, c.client())
	}

	res, err := c.s.cfg.Cluster.Propose(ctx, cmd)
	if fsm.KindOf(err) == fsm.UnknownOutcome { // the command changes nothing, so its outcome does not matter
		return nil, fsm.Errorf(fsm.NoLeader, "console", "", "was not opened, because the leader did not respond").WithHint("try again")
	}
	if err != nil {
		return nil, err
	}
	admitted, is := res.Value.(*fsm.Console)
	if !is {
		return nil, unavailable("is behind the cluster, and cannot open a console")
	}
	c.index = res.Index
	return admitted, nil
}

// noteClosed records the end of a console, with the request ID of its opening.
func (c *call) noteClosed(admitted *fsm.Console) {
	if c.s.cfg.Audit == nil {
		return
	}

	record := fsm.AuditRecord{Actor: c.caller.Label(), Client: c.client()}
	record.Route = closeConsole
	admitted.Describe(&record)
	c.s.cfg.Audit.Note(record)
}
