package node_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/node"
	"github.com/pacelinehq/paceline/cmd/node/config"
	"github.com/pacelinehq/paceline/cmd/node/remote"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/fake"
)

// echoDriver has consoles whose command copies its input, and exits with 3.
type echoDriver struct{ driver.Driver }

func (echoDriver) ExecConsole(context.Context, string, driver.ConsoleExec) (driver.Session, error) {
	return newEcho(), nil
}

func (echoDriver) AttachConsole(string) (driver.Session, error) { return newEcho(), nil }

type echoSession struct {
	stdin *io.PipeReader
	input *io.PipeWriter
}

func newEcho() echoSession {
	stdin, input := io.Pipe()
	return echoSession{stdin, input}
}

func (s echoSession) Write(b []byte) (int, error) { return s.input.Write(b) }
func (s echoSession) CloseInput() error           { return s.input.Close() }
func (echoSession) Resize(_, _ uint16) error      { return nil }
func (s echoSession) Close()                      { _ = s.stdin.Close() }

func (s echoSession) Wait(stdout, _ io.Writer) (driver.Exit, error) {
	_, err := io.Copy(stdout, s.stdin)
	return driver.Exit{Known: true, Code: 3}, err
}

// holdConsole opens a console in the group web whose input never ends, and returns a function that waits for its error.
func holdConsole(ctx context.Context, c *client.Client) (func() error, error) {
	stdin, input := io.Pipe()
	started, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		_, err := c.ExecInGroup(ctx, "web", []string{"cat"}, client.Console{Stdin: stdin, Started: func() error { close(started); return nil }})
		_ = input.CloseWithError(errors.New("the console has ended"))
		ended <- err
	}()

	select {
	case <-started:
		return func() error { return <-ended }, nil
	case err := <-ended:
		return nil, err
	}
}

func TestConsoleThroughAnyNode(t *testing.T) {
	t.Parallel()
	nodes := startNodes(t, true, func(_ *config.Config, env *node.Environment) {
		env.Drivers = []driver.Driver{echoDriver{fake.New("process", fake.Hooks{})}}
	})
	propose(t, nodes, template("web", fsm.HealthCheck{Type: fsm.CheckNone}), group("web", 1))
	instance := running(t, nodes[0], "web", 1, fsm.Healthy)[0]

	at := slices.IndexFunc(nodes, func(n *node.Node) bool { return n.Cluster().Status().Node == instance.Node })
	home, other := nodes[at], nodes[(at+1)%len(nodes)]
	admin := clientOf(t, other)

	t.Run("exec", func(t *testing.T) { execEverywhere(t, nodes, instance) })
	t.Run("run", func(t *testing.T) { attachToRun(t, admin) })
	t.Run("audit", func(t *testing.T) { auditOfConsoles(t, admin) })
	t.Run("revoked token", func(t *testing.T) { revokeDuringConsole(t, admin, other) })
	t.Run("limit", func(t *testing.T) { tooManyConsoles(t, admin) })
	t.Run("shutdown", func(t *testing.T) {
		var ended func() error
		eventually(t, "a console opens", func() bool {
			var err error
			ended, err = holdConsole(t.Context(), admin)
			return err == nil
		})

		must(t, home.Stop(t.Context()))
		if err := ended(); err == nil || !strings.Contains(err.Error(), "is shutting down") {
			t.Errorf("got %v", err)
		}
	})
}

func execEverywhere(t *testing.T, nodes []*node.Node, instance *fsm.Instance) {
	for _, n := range nodes {
		var out strings.Builder
		exit, err := clientOf(t, n).Exec(t.Context(), instance.ID, []string{"cat", "confidential"}, client.Console{Stdin: strings.NewReader("\x00\xff\r\n"), Stdout: &out})
		if err != nil || exit.Code != 3 || out.String() != "\x00\xff\r\n" {
			t.Errorf("through %s: %+v, %v, %q", n.API(), exit, err, &out)
		}
	}

	_, err := clientOf(t, nodes[0]).ExecInGroup(t.Context(), "none", []string{"cat"}, client.Console{})
	if p, is := errors.AsType[*client.Problem](err); !is || p.Status != http.StatusNotFound {
		t.Errorf("a group that does not exist: %v", err)
	}
}

func attachToRun(t *testing.T, c *client.Client) {
	r, err := c.StartRun(t.Context(), "web", client.RunRequest{Command: []string{"/bin/cat"}, Interactive: true})
	must(t, err)

	var out strings.Builder
	exit, err := c.AttachRun(t.Context(), r, client.Console{Stdin: strings.NewReader("typed"), Stdout: &out})
	if err != nil || exit.Code != 3 || out.String() != "typed" {
		t.Errorf("%+v, %v, %q", exit, err, &out)
	}

	r, err = c.GetRun(t.Context(), "web", r.ID, client.WithConsistency(client.Strong))
	must(t, err)
	if _, err := c.Exec(t.Context(), r.Instance, nil, client.Console{}); client.CodeOf(err) != fsm.Conflict {
		t.Errorf("a second client: %v", err)
	}
}

func auditOfConsoles(t *testing.T, c *client.Client) {
	eventually(t, "the trail has the opening and the closing of a console", func() bool {
		list, err := c.ListAudit(t.Context(), client.AuditQuery{Name: "web"})
		if err != nil {
			return false
		}

		routes := map[string][]string{}
		for _, r := range list.Items {
			if r.Program == "cat" {
				routes[r.Request] = append(routes[r.Request], r.Route)
			}
		}
		for _, of := range routes {
			if slices.Contains(of, "open-console") && slices.Contains(of, "close-console") {
				return true
			}
		}
		return false
	})
}

func revokeDuringConsole(t *testing.T, admin *client.Client, n *node.Node) {
	made, err := admin.CreateToken(t.Context(), client.TokenRequest{Name: "ci", Role: fsm.RoleDeployer})
	must(t, err)
	c, err := client.New(client.Config{Endpoints: []string{"https://" + n.API()}, Token: made.Token})
	must(t, err)
	defer c.Close()

	ended, err := holdConsole(t.Context(), c)
	must(t, err)
	must(t, admin.DeleteToken(t.Context(), "ci"))
	if err := ended(); client.CodeOf(err) != fsm.Unauthorized {
		t.Errorf("got %v", err)
	}
}

func tooManyConsoles(t *testing.T, c *client.Client) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var err error
	for range remote.MaxConsoles + 1 {
		if _, err = holdConsole(ctx, c); err != nil {
			break
		}
	}
	if client.CodeOf(err) != fsm.Exhausted {
		t.Errorf("got %v", err)
	}

	cancel()
	eventually(t, "the node accepts a console again", func() bool {
		_, err := c.ExecInGroup(t.Context(), "web", []string{"cat"}, client.Console{})
		return err == nil
	})
}
