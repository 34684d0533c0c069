package browser_test

import (
	"testing"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// failover is a page that the leader of three nodes has served.
type failover struct {
	keyboard
	cluster *trio
	leader  string
}

// newFailover returns an overview on which each node has instances, shards and sessions.
func newFailover(t *testing.T) failover {
	k := newKeyboard(t)
	c := newTrio(t)
	token := c.run("token", "create", "anna", "--role", "admin")

	k.signIn(c.procs["n1"].API(), token)
	leader := drive(t, k.tab, `return state.cluster.leader`)
	if leader != "n1" {
		k.signIn(c.procs[leader].API(), token)
	}

	k.see(".deploy-link", "^Create a sample group$")
	drive(t, k.tab, `$('.deploy-link').click()`)
	k.see("#sheet", "No node has Docker")
	k.submit()
	k.see("#sheet", "have their instances")
	k.press("Close", "Overview")

	c.run("keyspace", "create", "carts", "--shards", "16")
	k.until(`['carts', 'sample'].every(name => Object.keys(state.summary.shardsByNode[name] ?? {}).length === 3)`)
	k.until(`state.summary.keyspaces.every(k => k.settled === k.shards)`)
	return failover{k, c, leader}
}

// sendTraffic starts the sample's traffic, and waits until each node has sessions.
func (f failover) sendTraffic() {
	f.t.Helper()
	drive(f.t, f.tab, `await openSheet('start-run')`)
	checkCommand(f.t, "traffic", drive(f.t, f.tab, `return text('[data-as=CLI]')`))
	f.submit()

	f.see(".verdict", "Stop traffic")
	f.until(`state.summary.sessions.sticky > 10 && Object.keys(state.summary.stickyGroups[0].byNode).length === 3`)
}

// killLeader kills the leader, and waits until the overview shows all that follows.
func (f failover) killLeader() {
	f.t.Helper()
	f.leader = drive(f.t, f.tab, `state.moves.list = []; return state.cluster.leader`)
	f.cluster.kill(f.leader)

	f.see(".story", `Node n\d was elected leader in term \d+, replacing `+f.leader)
	f.see(".facts", `^Leader (?!`+f.leader+`)n\d elected \d+ s ago`)
	f.until(`[...document.querySelectorAll('.election-mark text')].some(label => label.textContent === state.cluster.leader + ' elected')`)

	f.see("h1", "^Node "+f.leader+" is down")
	f.see(".nodes .dead", "^"+f.leader+" down$")
	f.see(".story", "Node "+f.leader+" went down")

	for _, keyspace := range []string{"carts", "sample"} {
		f.see(".story", `\d+ shards of `+keyspace+` moved from [^:]{0,10}`+f.leader)
	}
	f.until(`[...$('#shard-maps').rows].slice(1).every(row => /^0−\d/.test(row.querySelector('.dead').textContent) && /\+\d.*\d moved/.test(row.textContent))`)
}

// The page loses its own node, which is the leader. It shows the election, the dead node, and where its shards and sessions went.
func TestOverviewShowsFailover(t *testing.T) {
	tier.Require(t, tier.Nightly)
	t.Parallel()
	f := newFailover(t)
	f.sendTraffic()
	f.killLeader()

	for _, user := range []string{"anna", "ben", "cleo"} { // the traffic may have died with the leader
		f.cluster.run("--endpoint", "http://"+f.survivor(), "session", "route", "sample", user)
	}
	f.see(".story", `\d+ sessions? of sample moved`)
	f.see("#sticky-sessions", `\d moved`)

	sweep(t, f.tab, []sight{{prepare: `$('.lineup').scrollIntoView()`}, {path: "/ui/keyspaces/sample?key=anna", ready: ".pin"}})
}

// survivor returns the API address of a node that lives.
func (f failover) survivor() string {
	return f.cluster.procs[drive(f.t, f.tab, `return state.cluster.leader`)].API()
}

// Only what has moved is called a move.
func TestMoves(t *testing.T) {
	drive(t, open(t, "/ui/nodes", "light", 1280), `
	  const { addStatus, changesOf, movedCount, noMoves } = await import('/ui/js/moves.js')
	  const shards = (byNode, shards = 4) => ({ keyspaces: [{ name: 'k', shards }], shardsByNode: { k: byNode } })
	  const sessions = (byNode, moved) => ({ stickyGroups: [{ name: 'g', byNode, moved }] })

	  /** Each status is [seconds, index, summary]. */
	  const movesOf = (...statuses) => {
	    const moves = noMoves()
	    for (const [seconds, index, summary] of statuses) addStatus(moves, summary, index, seconds * 1000)
	    return moves.list.filter(movedCount).map(m => movedCount(m) + ': ' + [...changesOf(m)].sort().join(' '))
	  }
	  const even = [0, 10, shards({ a: 2, b: 2 })]

	  same(movesOf(even, [1, 11, shards({ b: 2 })], [40, 12, shards({ b: 4 })]), ['2: a,-2 b,2']) // unowned in between
	  same(movesOf(even, [1, 11, shards({ b: 4 })], [5, 12, shards({ a: 2, b: 2 })]), ['2: a,2 b,-2', '2: a,-2 b,2']) // the node came back
	  same(movesOf(even, [1, 9, shards({ a: 4 })]), []) // from a node that is behind
	  same(movesOf(even, [600, 11, shards({ a: 4 })]), []) // at an unknown time
	  same(movesOf(even, [1, 11, shards({ a: 8 }, 8)]), []) // a reshard
	  same(movesOf([0, 10, shards({})], [1, 11, shards({ a: 4 })]), []) // the first placement
	  same(movesOf([0, 10, sessions({ a: 5 }, 7)], [1, 11, sessions({ b: 5 }, 7)]), []) // some expired, and others began
	  same(movesOf([0, 10, sessions({ a: 5 }, 7)], [1, 11, sessions({ a: 2, b: 3 }, 10)]), ['3: a,-3 b,3'])`)
}

// A row's figures show only the failover, although the shards were assigned and spread just before it.
func TestOverviewFiguresAgree(t *testing.T) {
	drive(t, open(t, "/ui/", "light", 1280), overviewTools+`
	  const { addStatus, noMoves } = await import('/ui/js/moves.js'), { now } = await import('/ui/js/words.js')
	  const moves = noMoves(), keyspaces = [{ name: 'a', shards: 1 }, { name: 'k', shards: 256 }]
	  const after = (byNode, settled) => {
	    const summary = { keyspaces: [{ name: 'k', shards: 256, settled }, keyspaces[0]], shardsByNode: { k: byNode } } // the troubled one first
	    addStatus(moves, summary, 1, now())
	    Object.assign(state, { summary, moves, keyspaces, groups: [], instances: [], nodes: ['n1', 'n2', 'n3'].map(name => ({ name })) })
	    draw()
	    return rows('#shard-maps')[1].join('|').replace(/(moved),.*|\|[^|\d]*$/, '$1')
	  }

	  after({}, 0)
	  same(after({ n1: 256 }, 256), 'k|256|256||')
	  same($('#shard-maps .went'), null)
	  same(after({ n1: 86, n2: 85, n3: 85 }, 256), 'k|256|86−170|85+85|85+85|170 moved')
	  same(after({ n2: 85, n3: 85 }, 170), 'k|256|0−86|85|85')
	  same(after({ n2: 128, n3: 128 }, 256), 'k|256|0−86|128+43|128+43|86 moved')
	  same(after({ n2: 171, n3: 85 }, 256), 'k|256|0−86|171+86|85|86 moved') // the replacement has started
	  same(after({ n1: 86, n2: 85, n3: 85 }, 256), 'k|256|86+86|85−86|85|86 moved')`)
}

// After two missed updates the overview gives the age of its data. Once it gives up, it links to the other nodes.
func TestOverviewGivesTheAgeOfItsData(t *testing.T) {
	drive(t, open(t, "/ui/", "light", 1280), overviewTools+`
	  const { now } = await import('/ui/js/words.js')
	  const after = (ms, statusMs = 0) => {
	    state.statusAt = now() - statusMs
	    Object.assign(link, { at: now() - ms, staleMs: 0, woke: 0 })
	    draw()
	    return [/ago/.test(fact('Last update')), /ago/.test(text('.fresh')), document.querySelectorAll('#notice a').length]
	  }
	  same(after(0), [false, false, 0])
	  same(after(3000), [true, true, 0])
	  same(after(0, 9000), [true, false, 0])
	  same(after(60_000), [true, true, 2])
	  same([...document.querySelectorAll('#notice a')].map(a => a.host), state.cluster.members.map(m => m.api).filter(api => api !== location.host))`)
}
