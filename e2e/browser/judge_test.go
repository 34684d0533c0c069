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
    groups: [{ name: 'web', desired: 2 }], instances: [running('a', 'n1'), running('b', 'n2')], problems: [], elections: [], rollouts: [],
    traffic: { now: { at: Date.now(), requests: 10, errors: 0, groups: { web: { requests: 10, errors: 0 } } } },
  }
})()`

// The judge says how bad it is, and names what is wrong.
func TestJudge(t *testing.T) {
	ctx := open(t, "/ui/", "light", 1280)
	for name, c := range map[string]struct{ change, level, title string }{
		"all is well":           {``, "ok", "Cluster is healthy"},
		"nothing runs yet":      {`s.groups = []; s.instances = []`, "ok", "Cluster is healthy"},
		"no leader":             {`s.cluster.leader = ''`, "bad", "Cluster has no leader"},
		"one voter from harm":   {`s.cluster.quorum = { voters: 3, healthy: 2, canLose: 0 }`, "watch", "Quorum is at risk. Requests are succeeding."},
		"a node is silent":      {`s.cluster.members[2].status = 'suspect'`, "watch", "n3 is unreachable. The other nodes are serving all requests."},
		"a node is down":        {`s.cluster.members[2].status = 'dead'; s.traffic.now = null`, "watch", "n3 is down"},
		"requests fail":         {`s.traffic.now.groups.web.errors = 5`, "bad", "50% of requests to web are failing"},
		"an instance is sick":   {`s.instances[1].health = 'unhealthy'`, "watch", "web has 1 of 2 instances healthy. Requests are succeeding."},
		"none is healthy":       {`s.instances = []`, "bad", "web has no healthy instances"},
		"a group grows":         {`s.groups[0].desired = 3`, "ok", "Cluster is healthy"},
		"a group cannot grow":   {`s.groups[0].desired = 3; s.problems = [{ kind: 'group', name: 'web', message: 'group web has 2 of 3 instances healthy: no room' }]`, "watch", "web has 2 of 3 instances healthy. Requests are succeeding."},
		"a group is deleted":    {`s.groups[0].deleting = true; s.instances = []`, "ok", "Cluster is healthy"},
		"the state is damaged":  {`s.problems = [{ kind: 'state', name: 'n1', message: 'node n1: the disk is full' }]`, "watch", "Node n1: the disk is full. Requests are succeeding."},
		"shards are not served": {`s.problems = [{ kind: 'keyspace', name: 'carts', message: 'carts has 3 lost shards' }]`, "bad", "Carts has 3 lost shards"},
		"all nodes are drained": {`s.problems = [{ kind: 'node', name: 'n3', message: 'no node takes instances' }]`, "watch", "No node takes instances. Requests are succeeding."},
		"elections do not end":  {`s.elections = Array(5).fill({ at: new Date().toISOString() })`, "watch", "5 leader elections in the last 10 minutes. Requests are succeeding."},
		"the worst comes first": {`s.cluster.members[2].status = 'dead'; s.cluster.leader = ''`, "bad", "Cluster has no leader"},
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
