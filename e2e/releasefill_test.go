//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// What the tests store, and expect to find again.
const (
	secretValue  = "a throwaway password"
	sitePage     = "served by a program that knows nothing of Paceline\n"
	storedKeys   = 40
	sessionCount = 12
	// tolerantCheck keeps an instance healthy while a busy machine lets it wait.
	tolerantCheck = "healthCheck: {type: http, path: /healthz, interval: 500ms, fall: 60, grace: 2m}\n"
	python        = "/usr/bin/python3"
	// toolProgram is an artifact. It is a server, or with an argument a run.
	toolProgram = "#!/bin/sh\n[ $# = 0 ] && exec sleep 100000\necho \"did $1\"\n"
	// deployTool deploys it with a migration and secrets.
	deployTool = "deploy tool bin/tool --bake 1ms --secret PASSWORD=password --secret-file key=password --env COLOUR=blue"
)

// description is a resource as a file, in fields that every release knows.
type description struct{ kind, name, fields string }

// descriptions are what every release is filled with. The group churn is the only one that changes
// during an upgrade.
func (f *releaseFleet) descriptions() []description {
	sample := "driver: process\ncommand: '@sample'\n" + tolerantCheck
	list := []description{
		{"template", "web", sample + "environment: {GREETING: grüezi}\nlabels: {team: shop}\nresources: {cpu: 0.5, memoryMiB: 256}\n"},
		{"template", "plain", sample},
		{"group", "web", "template: web\nminSize: 3\nmaxSize: 6\nservice: {hosts: [web], stickiness: {strategy: sticky, ttl: 24h}}\n"},
		{"group", "carts", "template: plain\nminSize: 1\nmaxSize: 1\nservice: {hosts: [carts], stickiness: {strategy: shared, ttl: 24h}}\n"},
		{"group", "idle", "template: plain\nminSize: 0\nmaxSize: 4\nlabels: {tier: batch}\nservice: {pathPrefix: /idle, stickiness: {strategy: hash}}\n"},
		{"policy", "busy", "group: web\nmetric: queue\noperator: greater\nthreshold: 70\nevaluationPeriods: 3\ndirection: up\nadjustment: 1\ncooldown: 1m\n"},
		{"policy", "quiet", "group: web\nmetric: queue\noperator: less\nthreshold: 5\nevaluationPeriods: 3\ndirection: down\nadjustment: 1\ncooldown: 5m\n"},
	}
	if f.hasSite() {
		command := fmt.Sprintf("exec %s -m http.server --bind $PACELINE_ADDRESS --directory %s $PORT", python, f.path("site"))
		list = append(list,
			description{"template", "site", fmt.Sprintf("driver: process\ncommand: /bin/sh\nargs: [-c, %q]\n%s", command, tolerantCheck)},
			description{"group", "site", "template: site\nminSize: 1\nmaxSize: 1\nservice: {hosts: [site]}\n"})
	}
	return list
}

// hasSite reports whether a group runs Python's HTTP server. Checked-in data has none, because it
// is opened on other machines.
func (f *releaseFleet) hasSite() bool {
	_, err := os.Stat(python)
	return err == nil && len(f.nodes) > 1
}

// describe writes every description with a verb for groups, and one for the other kinds.
func (f *releaseFleet) describe(bin, groupVerb, verb string) {
	f.t.Helper()
	commands := map[string]string{"template": "template " + verb, "group": "group " + groupVerb, "policy": "policy " + verb + " web"}
	for _, d := range f.descriptions() {
		f.mustInvoke(invocation{bin: bin, line: commands[d.kind] + " " + d.name + " -f -", input: "name: " + d.name + "\n" + d.fields})
	}
}

// verb returns the release's verb for what is "create" or "update" of a template or a policy today.
func (f *releaseFleet) verb(today string) string {
	if f.from.Level <= fsm.LevelProducts {
		return "put"
	}
	return today
}

// fill stores everything that the release can store, with its own command line and API, and
// returns what it then reports. With compact, most of it is in a Raft snapshot and the rest in the log.
func (f *releaseFleet) fill(compact bool) *inventory {
	f.t.Helper()
	inv := &inventory{Tokens: map[string]string{}}
	f.fillGroups()
	if f.secured() {
		f.fillAccess(inv)
	}
	if f.hasIndexes() {
		f.fillNames(inv)
		inv.Indexes = f.fillIndexes()
	}
	if f.secured() {
		f.fillDeployments()
		f.fillKeyspaces()
	}
	if f.hasOperations() {
		f.fillOperations()
	}
	if f.hasProjects() {
		f.fillProjects()
	}
	if f.hasApplications() {
		f.fillApplications()
	}
	if f.hasDurableKeys() {
		f.fillDurableKeys()
	}
	if f.hasTurns() {
		inv.Turns = f.fillTurns()
	}
	if f.hasTasks() {
		inv.Tasks = f.fillTasks()
	}
	f.fillSessions(inv)

	if compact {
		f.compactLog()
	}
	f.mustRun(f.old, "template "+f.verb("create")+" late --command @sample --label written=last")
	f.mustRun(f.old, "session data put carts late -d last --type text/plain")
	if f.secured() {
		f.fillScaling()
		f.rolloutsEnded()
	}
	if f.hasProjects() {
		f.pinShard()
	}
	if f.hasTasks() {
		f.fillListeners()
	}

	f.takeInventory(inv)
	f.mustRun(f.old, "cluster snapshot save backup.snapshot")
	if f.hasOperations() {
		f.mustRun(f.old, "backup save full.backup")
	}
	return inv
}

func (f *releaseFleet) fillGroups() {
	f.t.Helper()
	f.writeFile("site/whoami", sitePage)
	f.writeFile("site/healthz", "")
	f.describe(f.old, "create", f.verb("create"))

	// A group that stays on an older version of its template, and things that were deleted.
	for _, line := range []string{
		"template " + f.verb("create") + " pinned --command @sample --env VERSION=1",
		"group create pinned --template pinned --version 1 --min 1 --max 1",
		"template " + f.verb("update") + " pinned --command @sample --env VERSION=2",
		"template " + f.verb("create") + " gone --command @sample",
		"template delete gone",
		"group scale idle 0 --reason holidays --idempotency-key holidays",
	} {
		f.mustRun(f.old, line)
	}

	for _, name := range []string{"web", "carts", "pinned"} {
		f.converged(name)
	}
	if f.hasSite() {
		f.converged("site")
	}
}

func (f *releaseFleet) fillSessions(inv *inventory) {
	f.t.Helper()
	for _, n := range f.nodes {
		eventually(f.t, settleDeadline, "sticky routing by "+n.name, func() error {
			_, err := n.browse("web", "")
			return err
		})
	}

	for k := range sessionCount {
		n := f.nodes[k%len(f.nodes)]
		page, err := n.browse("web", "")
		must(f.t, err)
		inv.Cookies = append(inv.Cookies, page)

		_, err = n.call(http.MethodPost, fmt.Sprintf("/v1/groups/web/sessions/user-%d/route", k), "")
		must(f.t, err)
		_, err = n.call(http.MethodPut, fmt.Sprintf("/v1/groups/carts/sessions/user-%d/data", k), fmt.Sprintf(`{"cart":[%d]}`, k))
		must(f.t, err)
	}
}

func (f *releaseFleet) fillAccess(inv *inventory) {
	f.t.Helper()
	for name, flags := range map[string]string{
		"anna": "--role admin", "ci": "--role deployer --groups shop-*", "reports": "--role viewer --data orders:r", "revoked": "--role admin",
	} {
		inv.Tokens[name] = wordWith(f.t, "pl_", f.mustRun(f.old, "token create "+name+" "+flags))
	}
	f.mustRun(f.old, "token delete revoked")
	if _, err := f.invoke(invocation{bin: f.old, line: "template delete web --token " + inv.Tokens["reports"]}); err == nil {
		f.t.Fatal("a viewer has deleted a template")
	}

	inv.Invitation = wordWith(f.t, "plj1-", f.mustRun(f.old, "node invite --ttl 720h"))
	f.mustRun(f.old, "cluster recovery-key recovery.key")
	f.mustInvoke(invocation{bin: f.old, line: "secret set password", input: "an earlier value"})
	f.mustInvoke(invocation{bin: f.old, line: "secret set password", input: secretValue})
	f.mustInvoke(invocation{
		bin: f.old, line: "login http://" + f.nodes[0].api(), input: inv.Tokens["ci"], env: []string{"XDG_CONFIG_HOME=" + f.path("config")},
	})
}

// wordWith returns the word of a text that has a prefix.
func wordWith(t testing.TB, prefix, text string) string {
	for word := range strings.FieldsSeq(text) {
		if strings.HasPrefix(word, prefix) {
			return word
		}
	}
	t.Fatalf("no %s… in %q", prefix, text)
	return ""
}

// fillDeployments leaves finished rollouts and runs, and a canary that is paused half-way.
func (f *releaseFleet) fillDeployments() {
	f.t.Helper()
	f.writeFile("bin/tool", toolProgram)
	f.mustRun(f.old, deployTool, "--run-first", "tool migrate")
	f.mustRun(f.old, "deploy tool --env COLOUR=green")
	if f.hasOperations() {
		f.mustRun(f.old, "group update tool --watch 0") // the last watch would end by itself
	}
	f.mustRun(f.old, deployTool)
	f.mustRun(f.old, "run tool -- tool reindex")

	f.mustRun(f.old, "deploy staged --command @sample --host staged --bake 1ms --canary 25% --env VERSION=1")
	f.mustRun(f.old, "deploy staged --env VERSION=2 --detach")
	eventually(f.t, settleDeadline, "a canary that gets traffic", func() error {
		s, err := f.nodes[0].state()
		if err != nil {
			return err
		}
		for _, r := range s.Rollouts.All() {
			if r.Group == "staged" && r.Share == 25 {
				return nil
			}
		}
		return errors.New("no rollout has a share")
	})
	f.mustRun(f.old, "group pause staged")
	f.mustRun(f.old, "instance protect "+f.ids("carts")[0])
}

// rolloutsEnded waits until only the rollout of staged, which is paused, has not succeeded.
func (f *releaseFleet) rolloutsEnded() {
	f.t.Helper()
	eventually(f.t, 2*settleDeadline, "the end of the rollouts", func() error {
		s, err := f.nodes[0].state()
		if err != nil {
			return err
		}
		for _, r := range s.Rollouts.All() {
			if r.Group != "staged" && r.State != fsm.RolloutSucceeded {
				return fmt.Errorf("that of %s is %s", r.Group, r.State)
			}
		}
		return nil
	})
}

// keyspaceFiles describe a keyspace of each kind. The group pinned owns the shards of files.
const keyspaceFiles = `
{kind: keyspace, name: orders, shards: 16}
---
{kind: keyspace, name: regions, strategy: range, splits: [key-2, key-3]}
---
{kind: keyspace, name: tenants, shards: 16, strategy: directory, directory: {"key-1*": 3}}
---
{kind: keyspace, name: likes, shards: 16, replication: multi}
---
{kind: keyspace, name: cache, shards: 16, inMemory: true}
---
{kind: keyspace, name: files, shards: 16, owners: pinned}
`

// keptKeyspaces are those whose values the nodes keep. All but cache are on their disks.
var keptKeyspaces = []string{"orders", "regions", "tenants", "likes", "cache"}

func (f *releaseFleet) fillKeyspaces() {
	f.t.Helper()
	f.mustInvoke(invocation{bin: f.old, line: "apply -f -", input: keyspaceFiles})
	f.keyspacesSettled()

	for _, name := range keptKeyspaces {
		var lines strings.Builder
		for k := range storedKeys {
			fmt.Fprintf(&lines, "{\"key\":\"key-%d\",\"value\":\"%s %d\"}\n", k, name, k)
		}
		f.mustInvoke(invocation{bin: f.old, line: "kv import --overwrite " + name, input: lines.String()})
	}

	f.mustRun(f.old, "keyspace reshard orders --shards 32")
	f.keyspacesSettled()
	for _, line := range []string{
		"kv put orders/key-1 changed", "kv delete orders/key-2", "kv put likes/key-1 changed", "kv delete likes/key-2",
		"kv put orders/lock anna --create-only --ttl 200000h",
	} {
		f.mustRun(f.old, line)
	}
	f.mustInvoke(invocation{bin: f.old, line: "kv put orders/bytes -f -", input: "\x00\xff\xfe"})
}

func (f *releaseFleet) keyspacesSettled() {
	f.t.Helper()
	if !f.secured() {
		return
	}
	for _, name := range keptKeyspaces {
		f.settled(name, len(f.nodes))
	}
}

// importedLoad is the load, one value a minute, that the history of web is given.
var importedLoad = []float64{120, 340.5, 80}

// fillScaling adds the other kinds of policy, none of which changes a size, and history.
func (f *releaseFleet) fillScaling() {
	f.t.Helper()
	f.mustRun(f.old, "policy "+f.verb("create")+" web load --type target --metric requests --target 100000 --mode shadow")
	f.mustRun(f.old, "policy "+f.verb("create")+" web ahead --type predictive --metric requests --target 100000 --mode shadow")
	f.mustRun(f.old, "policy "+f.verb("create")+" idle night --type schedule --duration 8h --ceiling 2 --time-zone Europe/Berlin", "--cron", "0 22 * * *")
	f.mustRun(f.old, "autoscaler suspend idle --reason holidays")

	csv := "time,visitors\n"
	begin := time.Now().UTC().Truncate(time.Minute).Add(-time.Hour)
	for k, load := range importedLoad {
		csv += fmt.Sprintf("%s,%v\n", begin.Add(time.Duration(k)*time.Minute).Format(time.RFC3339), load)
	}
	eventually(f.t, settleDeadline, "imported history", func() error {
		_, err := f.invoke(invocation{bin: f.old, line: "history import web -f -", input: csv})
		return err // a node refuses until it has compared its history with the others'
	})
}

// redeploy writes everything again as it is, with the binary under test: by the commands that
// filled the cluster, by apply, and by deploy. None may change a version or start a rollout.
func (f *releaseFleet) redeploy() {
	f.t.Helper()
	versions := func() (list []string) {
		s, err := f.nodes[0].state()
		must(f.t, err)
		for name, t := range s.Templates.All() {
			list = append(list, fmt.Sprintf("template %s v%d", name, t.Version))
		}
		for _, r := range s.Rollouts.All() {
			list = append(list, fmt.Sprintf("rollout %s %d", r.Group, r.ID))
		}
		return list
	}
	before := versions()

	var files []string
	for _, d := range f.descriptions() {
		files = append(files, fmt.Sprintf("kind: %s\nname: %s\n%s", d.kind, d.name, d.fields))
	}
	if f.secured() {
		files = append(files, strings.Replace(keyspaceFiles, "orders, shards: 16", "orders, shards: 32", 1)) // it was split
	}
	f.writeFile("fleet.yaml", strings.Join(files, "---\n"))
	f.mustRun(present(), "plan -f fleet.yaml") // exits with 10 if anything would change
	f.mustRun(present(), "apply -f fleet.yaml --wait")

	f.mustRun(present(), "deploy web --command @sample --env GREETING=grüezi")
	if f.secured() {
		f.mustRun(present(), deployTool, "--run-first", "tool migrate")
		f.mustRun(present(), "plan -f exported")
	}
	f.describe(present(), "update", "update")

	if after := versions(); fmt.Sprint(after) != fmt.Sprint(before) {
		f.t.Errorf("unchanged descriptions made versions or rollouts:\nbefore: %q\nafter:  %q", before, after)
	}
}
