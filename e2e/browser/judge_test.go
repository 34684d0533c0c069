package browser_test

import (
	"encoding/json"
	"testing"
)

// healthy is a cluster in which all is well, for the cases to change.
const healthy = `(() => {
  const at = Date.now() - 60_000, since = new Date(at).toISOString()
  const running = (id, node, health = 'healthy') => ({ id, node, group: 'web', state: 'running', health, since })
  return {
    cluster: { leader: 'n1', quorum: { voters: 3, healthy: 3, canLose: 1 }, members: ['n1', 'n2', 'n3'].map(name => ({ name, status: 'alive', lastContactMs: 10 })) },
    nodes: [], groups: [{ name: 'web', desired: 2 }], instances: [running('a', 'n1'), running('b', 'n2')], problems: [], warnings: [], rollouts: [],
    traffic: { now: { at: Date.now(), requests: 10, errors: 0, groups: { web: { requests: 10, errors: 0 } } } },
  }
})()`

// The first line shows the worst finding of the nodes, and has no rules of its own.
func TestJudge(t *testing.T) {
	const (
		quorum = `{ code: 'quorum_at_risk', kind: 'quorum', message: 'losing one more voter would block all changes: 2 of 3 are healthy', summary: 'losing one more voter would block all changes' }`
		down   = `{ code: 'node_down', kind: 'node', name: 'n3', message: 'node n3 is down: no contact', summary: 'node n3 is down' }`
		low    = `{ code: 'disk_low', kind: 'node', name: 'n1', message: 'node n1: the disk is almost full: 90 MiB left', summary: 'node n1: the disk is almost full' }`
		errors = `{ code: 'requests_failing', kind: 'group', name: 'web', summary: '50% of requests to group web are failing (5 of 10)', detail: 'they time out' }`
	)

	ctx := open(t, "/ui/", "light", 1280)
	for name, c := range map[string]struct{ change, level, title string }{
		"all is well":             {``, "ok", "Cluster is healthy"},
		"nothing runs yet":        {`s.groups = []; s.instances = []`, "ok", "Cluster is healthy"},
		"a group grows":           {`s.groups[0].desired = 3`, "ok", "Cluster is healthy"},
		"a group is deleted":      {`s.groups[0].deleting = true; s.instances = []`, "ok", "Cluster is healthy"},
		"one request failed":      {`s.traffic.now.groups.web.errors = 5`, "ok", "Cluster is healthy"},
		"requests fail":           {`s.problems = [` + errors + `]`, "bad", "50% of requests to group web are failing (5 of 10)"},
		"a node, then the quorum": {`s.problems = [` + quorum + `, ` + down + `]`, "bad", "Node n3 is down. Requests are succeeding."},
		"a node leads":            {`s.problems = [` + errors + `, ` + down + `]; s.traffic.now.errors = 5`, "bad", "Node n3 is down"},
		"two nodes":               {`s.problems = [{ ...` + down + `, name: 'n2' }, ` + down + `]; s.traffic.now = null`, "bad", "Nodes n2 and n3 are down"},
		"traffic is unknown":      {`s.problems = [` + down + `]; s.traffic.now = null`, "bad", "Node n3 is down"},
		"a warning":               {`s.warnings = [` + low + `]`, "watch", "Node n1: the disk is almost full. Requests are succeeding."},
		"problems come first":     {`s.warnings = [` + low + `]; s.problems = [` + errors + `]`, "bad", "50% of requests to group web are failing (5 of 10)"},
		"a kind of a newer node":  {`s.problems = [{ code: 'new', kind: 'constructor', name: 'x', summary: 'something new' }]`, "bad", "Something new"},
	} {
		t.Run(name, func(t *testing.T) {
			got := eval[string](t, ctx, `(async () => {
			  const { judge } = await import('/ui/js/judge.js'), s = `+healthy+`
			  `+c.change+`
			  const { level, title } = judge(s)
			  return JSON.stringify([level, title])
			})()`)
			var said [2]string
			if err := json.Unmarshal([]byte(got), &said); err != nil || said != [2]string{c.level, c.title} {
				t.Errorf("%v: got %s\nwant %q %q", err, got, c.level, c.title)
			}
		})
	}
}

// Each page shows the findings about its subject, as text.
func TestFindingsOnPages(t *testing.T) {
	drive(t, open(t, "/ui/", "light", 1280), `
	  const status = await (await fetch('/v1/status')).json(), node = status.nodes[0].name
	  status.problems = [{ code: 'crash_loop', kind: 'group', name: 'web', summary: 'group web is in a crash loop', detail: '<b>3</b> failed', hint: 'check its logs' }]
	  status.warnings = [{ code: 'disk_low', kind: 'node', name: node, summary: 'node ' + node + ': the disk is almost full', hint: 'free space' }]
	  intercept('/v1/status', async () => Response.json(status))

	  await until('the overview has both', () => /crash loop.*almost full/s.test(text('.verdict.bad')))

	  await visit('/ui/groups/web', '.findings')
	  same(text('.findings p'), 'Group web is in a crash loop <b>3</b> failed')

	  for (const path of ['/ui/nodes', '/ui/nodes/' + node]) {
	    await visit(path, '.verdict.watch')
	    same([text('.findings b'), text('.advice')], ['Node ' + node + ': the disk is almost full', 'This needs access to the machine. Free space'])
	  }`)
}

// Instances beyond the desired size are explained, and never shown as "3 of 2".
func TestHealthSummary(t *testing.T) {
	const rollout = `
	  s.instances.push({ ...s.instances[0], id: 'new', version: 2 }, { ...s.instances[1], id: 'baseline', baselineOf: 7 })
	  s.rollouts = [{ id: 7, group: 'web', to: { version: 2 }, shares: [5] }]
	`

	ctx := open(t, "/ui/", "light", 1280)
	for name, c := range map[string]struct{ change, want string }{
		"at the desired size":    {``, "2 of 2"},
		"below it":               {`s.groups[0].desired = 3`, "2 of 3"},
		"before a scale-in":      {`s.groups[0].desired = 1`, "2 (1 desired)"},
		"canary":                 {rollout, "4 (2 desired, 2 for a canary)"},
		"unhealthy canary":       {rollout + `s.instances[2].health = 'unhealthy'`, "3 (2 desired, 1 for a canary)"},
		"after the canary steps": {rollout + `s.rollouts[0].passed = 1`, "4 (2 desired, 2 for a rollout)"},
		"after the rollout":      {rollout + `s.rollouts[0].endedAt = new Date().toISOString()`, "4 (2 desired)"},
		"another group is short": {rollout + `s.groups.push({ name: 'api', desired: 2 })`, "4 (4 desired, 2 for a canary)"},
	} {
		t.Run(name, func(t *testing.T) {
			got := drive(t, ctx, `
			  const { health } = await import('/ui/js/health.js'), s = `+healthy+`
			  `+c.change+`
			  const { healthy, detail } = health(s.groups, s)
			  return healthy + ' ' + detail`)
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
