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
		"all is well":           {``, "ok", "All is well"},
		"nothing runs yet":      {`s.groups = []; s.instances = []`, "ok", "All is well"},
		"no leader":             {`s.cluster.leader = ''`, "bad", "There is no leader"},
		"one voter from harm":   {`s.cluster.quorum = { voters: 3, healthy: 2, canLose: 0 }`, "watch", "One more failure stops all changes. Requests are answered."},
		"a node is silent":      {`s.cluster.members[2].status = 'suspect'`, "watch", "n3 does not answer. The others answer all requests."},
		"a node is down":        {`s.cluster.members[2].status = 'dead'; s.traffic.now = null`, "watch", "n3 is down"},
		"requests fail":         {`s.traffic.now.groups.web.errors = 5`, "bad", "50 % of web's requests fail"},
		"an instance is sick":   {`s.instances[1].health = 'unhealthy'`, "watch", "web has 1 of 2 instances. Requests are answered."},
		"none is healthy":       {`s.instances = []`, "bad", "web has no healthy instance"},
		"a group grows":         {`s.groups[0].desired = 3`, "ok", "All is well"},
		"a group cannot grow":   {`s.groups[0].desired = 3; s.problems = [{ kind: 'group', name: 'web', message: 'group web has 2 healthy of 3: no room' }]`, "watch", "web has 2 of 3 instances. Requests are answered."},
		"a group is deleted":    {`s.groups[0].deleting = true; s.instances = []`, "ok", "All is well"},
		"the state is damaged":  {`s.problems = [{ kind: 'state', name: 'n1', message: 'node n1: the disk is full' }]`, "watch", "Node n1: the disk is full. Requests are answered."},
		"shards are not served": {`s.problems = [{ kind: 'keyspace', name: 'carts', message: 'carts has 3 lost shards' }]`, "bad", "Carts has 3 lost shards"},
		"all nodes are drained": {`s.problems = [{ kind: 'node', name: 'n3', message: 'no node takes instances' }]`, "watch", "No node takes instances. Requests are answered."},
		"elections do not end":  {`s.elections = Array(5).fill({ at: new Date().toISOString() })`, "watch", "5 elections of a leader in 10 minutes. Requests are answered."},
		"the worst comes first": {`s.cluster.members[2].status = 'dead'; s.cluster.leader = ''`, "bad", "There is no leader"},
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
