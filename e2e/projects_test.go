//go:build linux

package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// projectFile has a Redis as db, which opens its port late and declares it only in its image; a job that waits for that
// port as wait-for-it.sh does; and on every node an application that keeps a connection.
const projectFile = `
kind: template
name: PROJECT-db
image: IMAGE
command: /usr/bin/bash
args: [-c, "sleep 2; exec redis-server --bind db --protected-mode no --save ''"]
---
{kind: group, name: PROJECT-db, template: PROJECT-db, project: PROJECT, minSize: 1, maxSize: 1, update: {bake: 100ms}}
---
kind: template
name: PROJECT-seed
image: IMAGE
command: /usr/bin/bash
args: [-c, "until (: </dev/tcp/db/6379) 2>/dev/null; do sleep 0.1; done; exec redis-cli -e -h db set owner PROJECT"]
runFirst: {ownCommand: true}
---
{kind: group, name: PROJECT-seed, template: PROJECT-seed, project: PROJECT, minSize: 0, maxSize: 0, startAfter: [{group: PROJECT-db}]}
---
kind: template
name: PROJECT-app
image: IMAGE
command: /usr/bin/redis-cli
args: [-e, -h, db, -r, "-1", -i, "0.2", client, id]
---
kind: group
name: PROJECT-app
template: PROJECT-app
project: PROJECT
everyNode: true
startAfter: [{group: PROJECT-seed, until: completed}]
update: {bake: 100ms}
---
`

// publicMemberFile has a public service with two ports, of which the second is published as well.
const publicMemberFile = `
kind: template
name: shop-web
image: IMAGE
command: /usr/bin/bash
args: [-c, "redis-server --port 7000 --protected-mode no --save '' & exec redis-server --port 80 --protected-mode no --save ''"]
networking: {containerPort: 80}
container: {ports: [7000]}
---
kind: group
name: shop-web
template: shop-web
project: shop
aliases: [www.shop_1]
minSize: 1
maxSize: 1
update: {bake: 100ms}
service: {listeners: [{port: 7771, protocol: tcp, targetPort: 7000}]}
`

// containerFleet starts nodes on the machine's engine, and builds an image with Redis and a shell.
func containerFleet(t *testing.T, nodes int) (f *fleet, image string) {
	image, clearUpAfter := redisImage(t)
	f = running(t, nodes, "--docker", "--docker-allow-image", image)
	for _, n := range f.nodes {
		clearUpAfter(n)
	}
	return f, image
}

// redisImage builds the image of containerFleet. clearUpAfter has the containers of a node removed when the test ends.
func redisImage(t *testing.T) (image string, clearUpAfter func(*node)) {
	return imageWith(t, "redis-server", "redis-cli", "bash", "sleep")
}

// imageWith is [redisImage] for any programs of /usr/bin.
func imageWith(t *testing.T, programs ...string) (image string, clearUpAfter func(*node)) {
	needs(t, append([]string{"ldd"}, programs...)...)
	return importImage(t, `programs=$(printf '/usr/bin/%s ' $1)
		tar -ch $programs $(ldd $programs | grep -o '/[^ ]*\.so[^ ]*' | sort -u)`, strings.Join(programs, " "))
}

// importImage is [redisImage] for the archive that a script prints, with arg as its $1.
func importImage(t *testing.T, script, arg string) (image string, clearUpAfter func(*node)) {
	needs(t, "docker")
	needsEngine(t)

	usesNodeImage.Store(true) // for the relays
	image = fmt.Sprintf("paceline-e2e-%s-%d", strings.ToLower(t.Name()), os.Getpid())
	outputOf(t, "sh", "-ec", script+` | docker import -c 'EXPOSE 6379' -c 'ENV PATH=/usr/bin' - $0`, image, arg)

	var owners []string
	t.Cleanup(func() { // after the nodes have ended
		for _, owner := range owners {
			harness.RemoveContainers(t, owner)
		}
		harness.RemoveImage(t, image)
	})

	return image, func(n *node) { owners = append(owners, ownerFilter(n)) }
}

func ownerFilter(n *node) string {
	filter, err := harness.OwnerFilter(n.dir)
	must(n.f.t, err)
	return filter
}

// wantRedis runs redis-cli in each instance of a group.
func (f *fleet) wantRedis(group, want string, args ...string) {
	f.t.Helper()
	for _, id := range f.ids(group) {
		eventually(f.t, settleDeadline, fmt.Sprint(group, args), func() error {
			out, _ := paceline(f.t.Context(), slices.Concat([]string{"--endpoint", f.nodes[0].api(), "exec", id, "--", "/usr/bin/redis-cli"}, args)...)
			if !strings.Contains(out, want) {
				return fmt.Errorf("got %q, want %q", out, want)
			}
			return nil
		})
	}
}

func (f *fleet) wantNoRelays() {
	f.t.Helper()
	for _, n := range f.nodes {
		eventually(f.t, settleDeadline, "relays and networks are removed", func() error {
			left, err := exec.Command("sh", "-c", `docker ps -aq -f $0 -f name=relay; docker network ls -q -f $0`, ownerFilter(n)).Output()
			if err != nil || len(left) > 0 {
				return fmt.Errorf("%s has %q: %v", n.name, left, err)
			}
			return nil
		})
	}
}

// TestProjects applies two projects that both have a db on 6379, to two nodes.
func TestProjects(t *testing.T) {
	full(t)
	f, image := containerFleet(t, 2)

	file := filepath.Join(t.TempDir(), "projects.yaml")
	text := strings.ReplaceAll(projectFile, "PROJECT", "shop") + strings.ReplaceAll(projectFile, "PROJECT", "blog") + publicMemberFile
	must(t, os.WriteFile(file, []byte(strings.ReplaceAll(text, "IMAGE", image)), 0o600))
	f.cli("apply", "-f", file, "--wait")

	apps := f.ids("shop-app")
	if len(apps) != 2 {
		t.Fatalf("the applications are %v", apps)
	}
	f.wantRedis("shop-app", "shop", "-h", "db", "get", "owner")
	f.wantRedis("blog-app", "blog", "-h", "db", "get", "owner")
	f.wantRedis("shop-app", "tcp_port:80", "-h", "web", "-p", "80", "info", "server")
	f.wantRedis("shop-app", "tcp_port:7000", "-h", "www.shop_1", "-p", "7000", "info", "server")
	f.wantRedis("shop-app", "refused", "-h", "db", "-p", "7000", "ping")
	if out := outputOf(t, "redis-cli", "-h", f.nodes[0].ip, "-p", "7771", "info", "server"); !strings.Contains(out, "tcp_port:7000") {
		t.Errorf("the listener for port 7000 leads to %s", out)
	}

	// A relay is only in its own project's network.
	relay := strings.TrimSpace(outputOf(t, "docker", "ps", "-q", "-f", ownerFilter(f.nodes[0]), "-f", "name=relay.shop-web"))
	const endpoints = `{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}`
	addresses := strings.Fields(outputOf(t, "docker", "inspect", "-f", endpoints, relay))
	if len(addresses) != 1 {
		t.Fatalf("the relay of shop-web is at %v", addresses)
	}

	// Connections last through a crash of all nodes, and a relay that died meanwhile returns at its address.
	f.killAll()
	outputOf(t, "docker", "kill", relay)
	f.startAll()
	f.whole()
	f.cli("group", "update", "shop-db", "--alias", "redis")
	f.wantRedis("shop-app", "shop", "-h", "redis", "get", "owner")
	f.wantRedis("shop-app", "PONG", "-h", "web", "-p", "80", "ping")
	relay = strings.TrimSpace(outputOf(t, "docker", "ps", "-q", "-f", ownerFilter(f.nodes[0]), "-f", "name=relay.shop-web"))
	if now := strings.Fields(outputOf(t, "docker", "inspect", "-f", endpoints, relay)); !slices.Equal(now, addresses) {
		t.Errorf("the relay was at %v, and is at %v", addresses, now)
	}
	for _, id := range apps {
		if clients := slices.Compact(strings.Fields(f.cli("instance", "logs", id))); len(clients) != 1 || !slices.Contains(f.ids("shop-app"), id) {
			t.Errorf("instance %s has had the connections %v", id, clients)
		}
	}

	for _, group := range []string{"shop-app", "shop-seed", "shop-web", "shop-db", "blog-app", "blog-seed", "blog-db"} {
		f.cli("group", "delete", group)
	}
	f.wantNoRelays()
}

// TestLinksByName has a migration reach a linked Redis by name on its image's port, with a password from a reference.
func TestLinksByName(t *testing.T) {
	t.Parallel()
	inCI(t)
	f, image := containerFleet(t, 1)

	const password = "p@ss/w$rd"
	outputOf(t, "sh", "-c", `printf %s "$0" | "$1" --endpoint "$2" secret set password`, password, os.Getenv(binEnv), f.nodes[0].api())

	f.cli("deploy", "cache", "--image", image, "--internal=tcp", "--secret", "PASSWORD=password", "--detach", "--command", "/usr/bin/bash",
		"--arg", "-c", "--arg", `sleep 2; exec redis-server --requirepass "$PASSWORD" --save ''`)

	file := filepath.Join(t.TempDir(), "web.yaml")
	must(t, os.WriteFile(file, []byte(`
kind: template
name: web
image: `+image+`
command: /usr/bin/sleep
args: [infinity]
links: [{group: cache}]
secrets: {PASSWORD: {secret: password}}
environment: {URL: "redis://default:${PASSWORD:url}@cache:6379"}
expand: [URL]
runFirst: {command: [/usr/bin/bash, -c, 'redis-cli -e -u "$URL" set schema 1']}
---
{kind: group, name: web, template: web, minSize: 1, maxSize: 1, update: {bake: 100ms}}
`), 0o600))
	f.cli("apply", "-f", file, "--wait")

	if out := f.cli("export"); strings.Contains(out, "p%40ss") || !strings.Contains(out, "${PASSWORD:url}") {
		t.Errorf("the cluster has stored %s", out)
	}
	f.wantRedis("web", "schema", "-h", "cache", "-p", "17000", "-a", password, "keys", "*")

	// A relay is replaced if the directory that it has mounted is lost.
	f.killAll()
	must(t, os.RemoveAll(filepath.Join(f.nodes[0].dir, "containers", ".relays")))
	f.startAll()
	f.whole()
	f.wantRedis("web", "schema", "-h", "cache", "-a", password, "keys", "*")

	f.cli("group", "delete", "web", "--wait")
	f.wantNoRelays()
}
