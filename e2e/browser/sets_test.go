package browser_test

import "testing"

// setTools show the page a project with a set of three members, and get no further status.
const setTools = findingTools + `
  const [group] = state.groups, running = state.instances.find(i => i.state === 'running')
  const member = (n, checks) => store.apply({
    groups: { ['shop-db' + n]: { ...group, name: 'shop-db' + n, project: 'shop', set: 'db', desired: 1 } },
    instances: { ['DB' + n]: { ...running, id: 'DB' + n, group: 'shop-db' + n, node: 'n' + n, health: 'healthy', ...checks } },
  })
  store.apply({ groups: { 'shop-web': { ...group, name: 'shop-web', project: 'shop', desired: 0 }, zebra: { ...group, name: 'zebra', desired: 0 } } })
  member(1, { traffic: 'failing', catchUp: 'passing' })
  member(2, { traffic: 'passing', catchUp: 'failing' })
  member(3, { traffic: 'failing', catchUp: 'failing' })
`

func TestOverviewKnowsSets(t *testing.T) {
	ctx := open(t, "/ui/", "light", 1280)
	drive(t, ctx, setTools+`
	  const names = () => {
	    draw()
	    return [...document.querySelectorAll('.lineup tbody:first-of-type th')].map(th => [...th.querySelectorAll(':scope > :not(.version, .url)')].map(e => e.textContent).join(': '))
	  }
	  const serve = primary => { state.summary.groups = [1, 2, 3].map(n => ({ name: 'shop-db' + n, servesSet: n === primary })) }

	  serve(2)
	  same(names().slice(-7), ['zebra', 'Project shop', 'shop-web', 'Set db', 'shop-db1: standby, caught up', 'shop-db2: primary', 'shop-db3: standby, catching up'])

	  member(1, { traffic: 'passing' })
	  same(names().slice(-3, -1), ['shop-db1: standby, claims to be primary', 'shop-db2: primary'])

	  serve(1)
	  same(names().slice(-3, -1), ['shop-db1: primary', 'shop-db2: standby, claims to be primary'])

	  const unprotected = name => finding('volume_unprotected', 'volume', name, 'volume ' + name + '/data is unprotected')
	  report([], ['shop-db1', 'shop-db2', 'shop-db3', 'zebra'].map(unprotected))
	  same(rows(), ['See: paceline status Copy 2 more in this set Backups Edit group', 'Volume zebra/data is unprotected Advice Backups Edit group'])

	  const leader = state.nodes.find(n => n.name === state.cluster.leader)
	  store.apply({ nodes: { [leader.name]: { ...leader, state: 'draining' } } })
	  report([], [finding('member_drained', 'group', 'shop-db1', 'member shop-db1 is stopped')])
	  same([$('.findings [data-route=undrain-node]').ariaLabel, text('.nodes small:has(.role)')], ['Undrain ' + leader.name, 'leader draining'])`)
	sweep(t, ctx, []sight{{prepare: `$('.lineup').scrollIntoView()`}})
}
