//go:build linux

package apps_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// product is a project of testdata/compose. Each serves /cgi-bin/add?ID, /cgi-bin/list and /cgi-bin/version.
type product struct {
	name   string
	port   int
	images []string
	// stores are where it keeps each note. Its list has a line "STORE ID" for each, and "end" if all stores have responded.
	stores []string
	// file is where it also serves a note, by its ID; "" for nowhere.
	file string
	// private are ports of its containers that no other machine may reach.
	private []int
}

var products = []product{
	{name: "notes", port: 8082, images: []string{"tools", "postgres", "redis"}, stores: []string{"postgres", "redis"}, private: []int{5432, 6379}},
	{name: "blog", port: 8081, images: []string{"nginx", "wordpress", "mariadb"}, stores: []string{"mariadb", "uploads"}, private: []int{3306, 9000},
		file: "/wp-content/uploads/%s.txt"},
	{name: "queue", port: 8083, images: []string{"tools", "rabbitmq"}, stores: []string{"rabbitmq", "worker"}, private: []int{4369, 5672}},
}

// platform has the scripts by which Docker Compose or Paceline does each step, in the project's directory.
type platform struct {
	name                               string
	up, restart, backup, restore, down string
}

// volumesOfCompose prints the directories to which the project's containers write.
const volumesOfCompose = `docker inspect -f '{{range .Mounts}}{{if .RW}}{{println .Source}}{{end}}{{end}}' $(docker-compose ps -q) | sort -u`

var dockerCompose = platform{
	name:    "docker-compose",
	up:      "docker-compose up -d --build",
	restart: "docker-compose stop && docker-compose up -d",
	backup:  "docker-compose stop && tar -cPf ../$project.tar $(" + volumesOfCompose + ") && docker-compose up -d",
	restore: "docker-compose stop && find $(" + volumesOfCompose + ") -mindepth 1 -delete && tar -xPf ../$project.tar --numeric-owner && docker-compose up -d",
	down:    "docker-compose down -v",
}

const (
	groupsOfProject  = `paceline group list -o name | grep "^$project-"`
	volumesOfProject = `paceline volume list -o name | grep "^$project-" | sed 's|/.*||; s|^|volume/|' | sort -u | paste -sd,`
)

var paceline = platform{
	name:    "paceline",
	up:      "paceline apply -f compose.yaml --wait && paceline plan -f compose.yaml",
	restart: "for group in $(" + groupsOfProject + "); do paceline group restart $group; done && paceline apply -f compose.yaml --wait",
	backup:  "paceline backup save ../$project.backup",
	restore: "paceline backup restore ../$project.backup --recovery-key-file ../../recovery.key --yes --only $(" + volumesOfProject + ")",
	down:    "paceline apply -f - --wait $(" + groupsOfProject + " | sed 's|^|--prune=group/|') <<<'{kind: template, name: none, command: \"@sample\"}'",
}

// TestComposeFiles runs the same files and checks under Docker Compose, and on a cluster that the manual's commands form.
func TestComposeFiles(t *testing.T) {
	tier.Require(t, tier.Nightly)
	skipUnlessSelected(t, "compose")
	h := startHosts(interruptible(t), t)

	runOn := func(on platform, entries []*host) {
		t.Run(on.name, func(t *testing.T) {
			for _, p := range products {
				t.Run(p.name, func(t *testing.T) { (&trial{t: t, product: p, platform: on, hosts: h, entries: entries}).run() })
			}
		})
	}
	runOn(dockerCompose, h.all[:1])

	readGuide(t, h).formCluster(t)
	runOn(paceline, h.all)
}

// trial takes one product through its life on one platform.
type trial struct {
	product
	t        *testing.T
	platform platform
	hosts    *hosts
	entries  []*host // that publish its port

	version int
	notes   []string // that it must have
}

func (r *trial) dir() string { return filepath.Join(r.hosts.dir, "on-"+r.platform.name, r.name) }

func (r *trial) run() {
	r.hosts.needImages(r.t, r.images...)
	must(r.t, os.CopyFS(r.dir(), os.DirFS(filepath.Join("testdata", "compose", r.name))))
	r.t.Cleanup(r.explainFailure)

	r.deploy()
	r.addAndCheck("started")
	r.checkPrivatePorts()

	r.do(r.platform.restart)
	r.addAndCheck("restarted")
	r.deploy()
	r.addAndCheck("deployed")

	r.do(r.platform.backup)
	saved := slices.Clone(r.notes)
	r.addAndCheck("saved")

	r.do(r.platform.restore)
	r.notes = saved
	r.addAndCheck("restored")

	r.notes = append(r.notes, "planted")
	if r.check(r.entries[0]) == nil {
		r.t.Error("the check does not notice a lost note")
	}
	r.do(r.platform.down)
}

func (r *trial) do(script string) {
	r.t.Helper()
	r.hosts.workstation().run(r.t, fmt.Sprintf("project=%s\ncd %s\n%s", r.name, r.dir(), script))
}

func (r *trial) deploy() {
	r.t.Helper()
	r.version++
	must(r.t, os.WriteFile(filepath.Join(r.dir(), ".env"), fmt.Appendf(nil, "VERSION=%d\n", r.version), 0o600))
	r.do(r.platform.up)
}

// get requests a path from the last host, which under Docker Compose is another machine than the product's.
func (r *trial) get(entry *host, path string) (string, error) {
	return r.hosts.all[2].try(fmt.Sprintf("curl -fsS -m 120 'http://%s:%d%s'", entry.ip, r.port, path))
}

// addAndCheck waits until the product has all notes, adds one, and expects all of them through each entry.
func (r *trial) addAndCheck(note string) {
	r.t.Helper()
	await := func(entry *host) {
		r.t.Helper()
		if err := poll(r.hosts.ctx, patience, func() error { return r.check(entry) }); err != nil {
			r.t.Fatalf("%s, through %s: %v", note, entry.name, err)
		}
	}
	await(r.entries[0])

	out, err := r.get(r.entries[len(r.notes)%len(r.entries)], "/cgi-bin/add?"+note)
	if err != nil || out != "added\n" {
		r.t.Fatalf("adding the note %q: %q, %v", note, out, err)
	}
	r.notes = append(r.notes, note)

	for _, entry := range r.entries {
		await(entry)
	}
	r.t.Logf("%s", note)
}

func (r *trial) check(entry *host) error {
	want := map[string][]string{"/cgi-bin/version": {strconv.Itoa(r.version)}, "/cgi-bin/list": {"end"}}
	for _, note := range r.notes {
		for _, store := range r.stores {
			want["/cgi-bin/list"] = append(want["/cgi-bin/list"], store+" "+note)
		}
		if r.file != "" {
			want[fmt.Sprintf(r.file, note)] = []string{note}
		}
	}

	for path, lines := range want {
		out, err := r.get(entry, path)
		if err != nil {
			return err
		}

		got := strings.Split(strings.TrimSpace(out), "\n")
		slices.Sort(got)
		slices.Sort(lines)
		if !slices.Equal(got, lines) {
			return fmt.Errorf("%s has %q, want %q", path, got, lines)
		}
	}
	return nil
}

// checkPrivatePorts connects from the switch, where the published port must be open.
func (r *trial) checkPrivatePorts() {
	for _, entry := range r.entries {
		script := fmt.Sprintf("bash -c '</dev/tcp/%s/%d'", entry.ip, r.port)
		for _, port := range r.private {
			script += fmt.Sprintf("\nif bash -c '</dev/tcp/%s/%d'; then exit 1; fi", entry.ip, port)
		}
		r.hosts.onSwitch(r.t, script)
	}
}

func (r *trial) explainFailure() {
	if !r.t.Failed() {
		return
	}

	script := "cd " + r.dir() + "; docker-compose ps; docker-compose logs --tail 20"
	if r.platform.name == paceline.name {
		script = "paceline status; paceline instance list; paceline volume list\n" +
			"for group in $(" + groupsOfProject + "); do paceline logs $group | tail -20; done"
	}
	out, err := r.hosts.workstation().try("set +e; exec 2>&1; project=" + r.name + "\n" + script + "\ntrue")
	r.t.Log(out, err)
}
