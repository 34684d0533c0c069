//go:build linux

package apps_test

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"time"
)

const (
	recipesPage = "../../docs/recipes.md"
	// printedAddress is the proxy's address in the recipes.
	printedAddress = "127.0.0.1:7780"
)

// application is a recipe, with the load that it gets.
type application struct {
	name    string // of its directory in examples/
	heading string // of its section in the recipes
	group   string
	host    string // empty for gRPC
	// prints matches the output of the recipe's last command.
	prints string
	// kinds are sent all the time. The first is a quick one.
	kinds []kind
	// invalid is a request that the application rejects.
	invalid sender
}

// Slow kinds have a client for each instance and no pause, so that a stop meets some in flight.
const (
	slowClients = 3
	quickPause  = 100 * time.Millisecond
)

var (
	uploaded = fmt.Sprintf(`"bytes": ?%d\b`, uploadBytes)
	notFound = request(http.MethodGet, "/missing", http.StatusOK, "")
)

var applications = []*application{
	{
		name: "django", heading: "Django", group: "shop", host: "shop.example.com", prints: `"instance"`, invalid: notFound,
		kinds: []kind{
			{name: "get", clients: 1, pause: quickPause, send: request(http.MethodGet, "/", http.StatusOK, `"instance"`)},
			{name: "204-with-body", clients: 1, pause: quickPause, send: request(http.MethodDelete, "/cart", http.StatusNoContent, `^$`)},
			{name: "slow-post", clients: slowClients, send: slowPost("/uploads", uploadBytes, http.StatusOK, uploaded)},
			{name: "slow-chunked-post", clients: 1, send: slowPost("/uploads", chunked, http.StatusOK, uploaded)},
			{name: "child", clients: slowClients, send: request(http.MethodPost, "/reports", http.StatusOK, `"done"`)},
		},
	},
	{
		name: "node", heading: "Node.js", group: "chat", host: "chat.example.com", prints: `"instance"`, invalid: notFound,
		kinds: []kind{
			{name: "get", clients: 1, pause: quickPause, send: request(http.MethodGet, "/", http.StatusOK, `"instance"`)},
			{name: "slow-post", clients: slowClients, send: slowPost("/uploads", uploadBytes, http.StatusOK, uploaded)},
			{name: "child", clients: slowClients, send: request(http.MethodPost, "/reports", http.StatusOK, `"done"`)},
			{name: "websocket", clients: 2, pause: quickPause, endless: true, send: webSocket},
			{name: "events", clients: 2, pause: quickPause, endless: true, send: eventStream},
		},
	},
	{
		name: "nginx", heading: "nginx", group: "site", host: "www.example.com", prints: "Served by nginx", invalid: notFound,
		kinds: []kind{
			{name: "get", clients: 1, pause: quickPause, send: request(http.MethodGet, "/", http.StatusOK, "Served by nginx")},
			{name: "head", clients: 1, pause: quickPause, send: request(http.MethodHead, "/", http.StatusOK, `^$`)},
			{name: "slow-post", clients: slowClients, send: slowPost("/uploads", uploadBytes, http.StatusOK, uploaded)},
		},
	},
	{
		name: "grpc", heading: "gRPC", group: "orders", invalid: call("invalid"),
		prints: `^(\d+ calls reached \w+\n){2,}chat: hello\nchat: goodbye\n$`,
		kinds: []kind{
			{name: "unary", clients: 1, pause: quickPause, send: call("order")},
			{name: "server-stream", clients: 1, pause: quickPause, send: call("download")},
			{name: "slow-client-stream", clients: slowClients, send: call("upload")},
			{name: "two-way-stream", clients: 2, send: call("chat")},
			{name: "child", clients: slowClients, send: call("report")},
		},
	},
}

// recipe returns the commands that deploy the application, and the last one, which tries it.
func (app *application) recipe() (deploy, try string, err error) {
	page, err := os.ReadFile(recipesPage)
	if err != nil {
		return "", "", err
	}

	block := regexp.MustCompile("(?s)\n## " + regexp.QuoteMeta(app.heading) + "\n+```sh\n(.*?)\n([^\n]*)\n```")
	match := block.FindStringSubmatch(string(page))
	if match == nil || !strings.Contains(match[2], printedAddress) {
		return "", "", fmt.Errorf("%s: the section %q must begin with an sh block whose last line uses %s", recipesPage, app.heading, printedAddress)
	}
	return match[1], match[2], nil
}

func (app *application) deploy(c *cluster) error {
	commands, _, err := app.recipe()
	if err != nil {
		return err
	}

	_, err = c.shell(commands)
	return err
}

// try runs the recipe's last command against a proxy.
func (app *application) try(c *cluster, address string) error {
	_, command, err := app.recipe()
	if err != nil {
		return err
	}

	out, err := c.shell("cd examples/" + app.name + "\n" + strings.ReplaceAll(command, printedAddress, address))
	if err == nil && !regexp.MustCompile(app.prints).MatchString(out) {
		return fmt.Errorf("%s printed %q, which does not match %q", command, out, app.prints)
	}
	return err
}
