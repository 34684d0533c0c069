package browser_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// hostile is text that a page, a shell, a terminal and YAML could each take for something else.
const hostile = "<img src=x onerror=alert(1)> it's \"$HOME\" `id` \\ # a: b\n\ttwo \x1b[31m \u202e \u0085 é"

// ownGroup makes a group without instances on the shared cluster, and opens a page.
func ownGroup(t *testing.T, name, template, path string) keyboard {
	t.Helper()
	k := openShared(t)
	put("/v1/templates/"+name, template)
	put("/v1/groups/"+name, `{"template":"`+name+`","minSize":0,"maxSize":1,"service":{"hosts":["`+name+`"]}}`)
	t.Cleanup(func() { mustSucceed(http.MethodDelete, base+"/v1/groups/"+name, "") })
	k.until(`state.groups.some(g => g.name === '` + name + `')`)
	drive(t, k.tab, `await visit('`+path+`')`)
	return k
}

// want compares an expression of it, which is a resource as the leader has it, with a value.
func (k keyboard) want(path, expression string, value any) {
	k.t.Helper()
	raw, err := json.Marshal(value)
	must(k.t, err)
	drive(k.t, k.tab, fmt.Sprintf(`const it = await (await import('/ui/js/net.js')).get('%s?consistency=strong'); same(%s, %s)`, path, expression, raw))
}

// runCommand runs the sheet's line for the CLI instead of sending it.
func (k keyboard) runCommand(more string) {
	k.t.Helper()
	k.until(`$('[data-as=CLI]')`)
	line := drive(k.t, k.tab, `return text('[data-as=CLI]')`)
	if strings.ContainsAny(line, "\x1b\u202e\u0085\t") {
		k.t.Errorf("a terminal would obey %q", line)
	}
	mustRunLine(k.t, line+more)
	k.press("Cancel")
	k.until(`!$('#sheet').open`)
}

// Each form of a group changes only what was typed, and its command does the same.
func TestGroupForms(t *testing.T) {
	t.Parallel()
	const group, template = "/v1/groups/forms", "/v1/templates/forms"
	k := ownGroup(t, "forms", `{"command":"@sample","environment":{"A":"1","B":"2","C":"line\r\nend"},"expand":["A","B"]}`, "/ui/groups/forms/settings")

	k.press("Edit variables of forms")
	k.fill("environment.A", "mine", "new.0.name", "NOTE", "new.0.value", hostile)
	k.tabTo("Remove B")
	k.keys(" ")
	mustRunLine(t, "paceline deploy forms --detach --env A=theirs --expand A --env D=4")
	k.send()
	k.see("#sheet-failure", `Nothing was changed.*environment.A "1" → "theirs".*environment.D none → "4".*Your input is kept`)
	k.want(template, "it.environment.A", "theirs")
	k.submit()
	k.want(template, "it.environment", map[string]string{"A": "mine", "C": "line\r\nend", "D": "4", "NOTE": hostile})
	k.want(template, "it.expand ?? []", []string{"A"})
	k.see(".settings", "<img src=x")

	// A version that is only saved leaves the group's ETag as it is.
	k.press("Edit variables of forms")
	k.fill("environment.D", hostile)
	mustRunLine(t, "paceline template update forms --env SAVED=1")
	k.send()
	k.see("#sheet", `lacks the changes of v\d.*Template forms has a new version`)
	k.runCommand(" --detach")
	k.want(template, "it.environment.D", hostile)

	k.press("Edit limits of forms")
	k.fill("maxSize", "4", "resources.memoryMiB", "48")
	k.submit()
	k.want(template, "it.resources.memoryMiB", 48)
	k.until(`state.groups.find(g => g.name === 'forms').maxSize === 4`)
	k.press("Edit limits of forms")
	k.fill("maxSize", "5")
	k.runCommand("")
	k.want(group, "[it.minSize, it.maxSize]", []int{0, 5})

	k.press("Set scaling target of forms")
	k.fill("target", "50")
	k.runCommand("")
	k.want(group+"/policies", "it.items.map(p => p.target)", []int{50, 50})

	// A request is lost, and another change comes before it is sent again.
	k.press("Set scaling target of forms")
	k.fill("target", "60")
	drive(t, k.tab, `let sent = 0; intercept('scaleOn=requests%3D60', pass => sent++ ? pass() : Promise.reject(new TypeError('lost')))`)
	k.send()
	k.see("#sheet-failure", "outcome is unknown")
	mustRunLine(t, "paceline policy update forms load --target 55")
	k.send()
	k.see("#sheet-failure", "first attempt may have been applied.*policies.load.target .*55")
	k.submit()
	k.want(group+"/policies", "it.items.map(p => p.target)", []int{60, 60})

	k.press("Begin maintenance of forms")
	k.fill("retryAfter", "5m")
	k.submit()
	k.see(".group-access", "Retry-After 5m")

	// A size beyond the limits moves them.
	mustRunLine(t, "paceline policy delete forms load && paceline policy delete forms pattern && paceline group update forms --max 1")
	k.see(".settings", `maxSize 1\b`) // the sheet opens with the group as it was last drawn
	k.press("Scale forms")
	k.fill("desired", "2")
	k.see("#sheet", "raises the maximum from 1 to 2")
	k.submit()
	k.want(group, "[it.desired, it.maxSize]", []int{2, 2})
}

// A new group neither replaces another one, nor inherits a template unasked.
func TestDeployCreatesOnly(t *testing.T) {
	t.Parallel()
	k := openShared(t)
	const image = "paceline.invalid/none@sha256:0000000000000000000000000000000000000000000000000000000000000000"
	putUntilEnd(t, "/v1/templates/left-over", `{"command":"@sample"}`)
	putUntilEnd(t, "/v1/groups/taken", `{"template":"web","minSize":0,"maxSize":1}`)
	k.until(`state.groups.some(g => g.name === 'taken')`)
	drive(t, k.tab, `intercept('/v1/templates', async () => Response.json({ items: [] })); await visit('/ui/deploy')`) // as a node that is behind

	k.press("Deploy an image")
	k.fill("name", "left-over", "image", image, "traffic", "HTTP from", "host", "Shop.example", "volume", "/data", "new.0.name", "A", "new.0.value", hostile)
	checkCommand(t, "deploy", drive(t, k.tab, `return text('[data-as=CLI]')`))
	k.send()
	k.see("#sheet-failure", "template named left-over exists")

	k.fill("name", "taken")
	k.until(`text('#sheet').includes('taken exists already') && !$('[data-as=CLI]')`)
	drive(t, k.tab, `store.apply({ groups: { taken: null } })`)
	k.send()
	k.see("#sheet-failure", `Nothing was changed. Group "taken".*exists`)
	k.want("/v1/groups/taken", "it.version", 1)
}

func TestEditor(t *testing.T) {
	t.Parallel()
	const group = "/v1/groups/edited"
	template, err := json.Marshal(map[string]any{
		"command": "@sample", "args": []string{"-", "null", "1e3"}, "environment": map[string]string{"NOTE": hostile, "PIN": "010", "ON": "yes", "NONE": ""},
	})
	must(t, err)
	k := ownGroup(t, "edited", string(template), "/ui/apply")
	put(group+"/policies/busy", `{"metric":"cpu","operator":"greater","direction":"up","threshold":70,"adjustment":1,"steps":[{"threshold":90,"adjustment":2}]}`)
	put(group+"/crons/report", `{"at":"0 3 * * *","command":["@sample"]}`)

	drive(t, k.tab, `await visit('/ui/apply?kind=group&name=edited')`)
	k.press("Review the plan")
	k.see("#sheet", "template edited unchanged.*policy edited/busy unchanged.*cron edited/report unchanged.*The cluster matches the text")
	k.press("Cancel")

	// A mistake names its line. A document that is left out is not deleted.
	documents := strings.Split(k.value("text"), "---\n")
	mine := strings.Replace(documents[1], "maxSize: 1", "maxSize: 3", 1)
	k.fill("text", mine+"maxsize: <b>4</b>\n")
	k.press("Review the plan")
	k.see("#sheet", `Line \d+: maxsize.*maxsize: <b>4</b>`)
	k.press("Cancel")
	k.fill("text", mine)

	// Another change is shown, whether it comes before the plan or after it.
	k.press("Review the plan")
	k.see("#sheet", "maxSize 1 → 3")
	mustRunLine(t, "paceline group update edited --label team=blue")
	k.send()
	k.see("#sheet", `changed since you opened it.*labels.team none → "blue".*Type edited to confirm.*the plan above is new`)
	k.send()
	k.want(group, "[it.maxSize, it.labels.team]", []any{1, "blue"})

	k.press("Cancel", "Reload")
	k.until(`$('[name=text]').value.includes('team: blue') && $('[name=earlier]').value === ` + literal(mine))
	k.fill("text", strings.Replace(k.value("text"), "maxSize: 1", "maxSize: 3", 1))
	k.press("Review the plan")
	k.runCommand("")
	k.want(group, "[it.maxSize, it.labels.team]", []any{3, "blue"})

	// A resource that was never opened is replaced only with its name typed.
	drive(t, k.tab, `go('/ui/apply?kind=template')`)
	k.press("Open template anyway")
	k.until(`$('[name=text]').value.includes('name: NAME')`)
	k.fill("text", "kind: group\nname: edited\ntemplate: edited\nminSize: 0\nmaxSize: 2\n")
	k.press("Review the plan")
	k.see("#sheet", "was not opened in the editor")
	k.fill("confirmation", "edited")
	k.submit()
	k.see(".editor", "Applied")
	k.want(group, "it.maxSize", 2)
	k.want(group+"/policies", "it.items.length", 1)
}

// The editor reads what it writes, for every kind, and asks for the name before it deletes data.
func TestEditorOfAdmin(t *testing.T) {
	t.Parallel()
	k := newKeyboard(t)
	n := newNode(t)
	n.run("cluster", "recovery-key", t.TempDir()+"/recovery.key")
	k.signIn(strings.TrimPrefix(n.base, "http://"), n.run("token", "create", "anna", "--role", "admin"))
	drive(t, k.tab, `
	  const { send } = await import('/ui/js/net.js'), texts = []
	  await send('PUT', '/v1/secrets/hook', new Blob(['https://paceline.invalid/']), { 'Content-Type': 'application/octet-stream' })
	  for (const kind of ['group', 'policy', 'cron', 'keyspace', 'notifier', 'pool', 'backup-schedule']) {
	    await visit('/ui/apply?kind=' + kind + '&name=a', '[name=text]')
	    texts.push($('[name=text]').value + (['notifier', 'backup-schedule'].includes(kind) ? 'paused: true\n' : kind === 'pool' ? 'suspended: true\n' : ''))
	  }
	  const all = texts.join('---\n').replaceAll('GROUP', 'a').replace('SECRET', 'hook').replace('image: nginx:1.27', 'command: "@sample"').replace('bin/report', '"@sample"')
	  type('[name=text]', all)`)
	k.press("Review the plan")
	k.submit()
	k.see(".editor", "Applied")

	k.press("Review the plan")
	k.see("#sheet", "^Review the plan( [a-z-]+ [a/]+ unchanged.*?){8} The cluster matches the text")
	k.press("Cancel")
	k.fill("text", strings.Replace(k.value("text"), "keep: 14", "keep: 2", 1))
	k.press("Review the plan")
	k.see("#sheet", "would lose backups.*Type a to confirm")
}

func TestSecretsTokensNotifiers(t *testing.T) {
	t.Parallel()
	k := newKeyboard(t)
	var received atomic.Int32
	hook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hunter2" {
			received.Add(1)
		}
	}))
	defer hook.Close()
	n := newNode(t)
	k.signIn(strings.TrimPrefix(n.base, "http://"), n.run("token", "create", "anna", "--role", "admin"))
	nowhere := func(text string) {
		t.Helper()
		drive(t, k.tab, `same(JSON.stringify([document.documentElement.outerHTML, location.href, history.state, sessionStorage, localStorage]).includes(`+literal(text)+`), false)`)
	}

	k.press("Settings", "New secret")
	k.fill("name", "hook", "value", hook.URL+"/hunter2\n")
	nowhere("hunter2")
	k.submit()
	k.press("New secret")
	k.fill("name", "hook", "value", "other")
	k.send()
	k.see("#sheet-failure", "exists")
	k.press("Cancel")

	k.press("Notifiers", "New notifier")
	k.fill("name", "ops", "urlSecret", "hook")
	k.submit()
	k.press("Test notifier ops")
	k.submit()
	k.see("#sheet", "The test message was delivered")
	if received.Load() == 0 {
		t.Error("the webhook has received nothing")
	}
	k.press("Close", "Edit notifier ops")
	k.fill("clusterName", "prod")
	checkCommand(t, "notifier", drive(t, k.tab, `return text('[data-as=CLI]')`))
	n.run("notifier", "update", "ops", "--format", "slack")
	k.send()
	k.see("#sheet-failure", `format "json" → "slack"`)
	k.submit()
	k.want("/v1/notifiers/ops", "[it.clusterName, it.format]", []string{"prod", "slack"})

	k.press("Tokens", "New token")
	k.fill("name", "ci", "role", "deployer", "groups", ", ")
	k.until(`!$('#sheet form').checkValidity()`)
	k.fill("groups", "shop-*, blog")
	checkCommand(t, "token", drive(t, k.tab, `return text('[data-as=CLI]')`))
	k.submit()
	token := drive(t, k.tab, `return text('[data-as=token]')`)
	k.press("Close")
	nowhere(token)
	k.want("/v1/tokens", "(t => [t.role, t.groups, Boolean(t.expiresAt)])(it.items[1])", []any{"deployer", []string{"shop-*", "blog"}, true})
	status := func() string {
		return drive(t, k.tab, `return String((await fetch('/v1/whoami', { headers: { Authorization: 'Bearer `+token+`' } })).status)`)
	}

	sweep(t, k.tab, []sight{{path: "/ui/secrets", ready: "#hook"}, {path: "/ui/notifiers", ready: "#ops"}, {path: "/ui/tokens", ready: "#ci"}})

	k.press("Revoke token ci")
	k.fill("confirmation", "c")
	drive(t, k.tab, `$('#sheet form').noValidate = true`)
	k.send()
	if got := status(); got != "200" {
		t.Errorf("with a wrong name typed, the token gets %s", got)
	}
	k.fill("confirmation", "ci")
	k.submit()
	if got := status(); got != "401" {
		t.Errorf("the revoked token gets %s", got)
	}

	k.press("Notifiers", "Delete notifier ops")
	k.fill("confirmation", "ops")
	k.submit()
	k.press("Secrets", "Delete secret hook")
	k.fill("confirmation", "hook")
	k.submit()
	k.see("#page", "There are no secrets yet")

	t.Run("rights to durable keys", func(t *testing.T) { checkRightsToKeys(t, n) })
}

// What was typed outlasts the leader that has served the page, and the end of a session. Another token does not get it.
func TestDraftsOutlastTheLeader(t *testing.T) {
	tier.Require(t, tier.Nightly)
	t.Parallel()
	k := newKeyboard(t)
	c := newTrio(t)
	anna := c.run("token", "create", "anna", "--role", "admin")
	c.run("template", "create", "web", "--command", "@sample")
	c.run("group", "create", "web", "--template", "web", "--min", "0", "--max", "1")

	k.signIn(c.procs["n1"].API(), anna)
	k.until(`state.cluster.leader`)
	leader := drive(t, k.tab, `return state.cluster.leader`)
	if leader != "n1" {
		k.signIn(c.procs[leader].API(), anna)
	}

	k.search("web")
	k.press(".group-parts Settings", "Edit variables of web")
	k.fill("new.0.name", "BEFORE", "new.0.value", "typed")
	c.kill(leader)
	k.fill("new.1.name", "AFTER", "new.1.value", "too")
	k.until(`link.node !== '` + leader + `' && state.cluster.leader && state.cluster.leader !== '` + leader + `'`)
	k.submit()
	k.want("/v1/templates/web", "it.environment", map[string]string{"AFTER": "too", "BEFORE": "typed"})

	c.boot(leader)
	c.awaitReady(leader) // it may be the CLI's node, and writes a new token for it
	k.press("Settings", "Editor")
	k.fill("text", "kind: keyspace")
	k.press("Secrets", "New secret")
	k.fill("name", "db", "value", "hunter2")

	// signInAs revokes a token, and signs in with a new one.
	signInAs := func(revoked, name string) {
		t.Helper()
		c.run("token", "delete", revoked)
		k.until(`$('.login') && !$('#sheet').open && !$('[name=value]')`)
		token := c.run("token", "create", name, "--role", "admin")
		k.until(`(await fetch('/v1/whoami', { headers: { Authorization: 'Bearer ` + token + `' } }).catch(() => ({}))).ok`)
		k.enter(token)
	}
	signInAs("anna", "anna")
	k.until(`$('#sheet').open && $('[name=value]').value === 'hunter2'`)
	signInAs("anna", "ben")
	k.until(`!$('#sheet').open`)
	k.press("Editor")
	if text := k.value("text"); text != "" {
		t.Errorf("another token finds %q in the editor", text)
	}
}

// A reshard of a keyspace whose owner does not release its shards waits, and can be aborted.
func TestReshardForm(t *testing.T) {
	t.Parallel()
	k := openShared(t)
	putUntilEnd(t, "/v1/keyspaces/reshaped", `{"shards":4,"owners":"web","releaseTimeout":"10m"}`)
	drive(t, k.tab, `await visit('/ui/keyspaces/reshaped', '.shardstrip')`)
	k.see("h1", "All shards in reshaped are healthy")

	k.press("Reshard reshaped")
	k.fill("shards", "6")
	k.see("#sheet [role=status]", "6")
	checkCommand(t, "reshard", drive(t, k.tab, `return text('[data-as=CLI]')`))
	k.submit()
	k.see("#reshard", "Resharding to 6 shards")

	k.press("Abort reshard of reshaped")
	k.submit()
	k.see("#reshard", "Last reshard")
	k.want("/v1/keyspaces/reshaped", "[it.shards, it.reshard.state]", []any{4, "aborted"})
}
