package browser_test

import "testing"

// findingTools show the page a status with other findings.
const findingTools = applicationTools + `
  const status = await (await fetch('/v1/status')).json()
  intercept('/v1/status', async () => Response.json(status))
  const report = (problems, warnings = []) => {
    Object.assign(status, { problems, warnings })
    Object.assign(state, { problems, warnings })
    draw()
  }
  const finding = (code, kind, name, summary, more) => ({ code, kind, name, summary, message: summary, hint: 'see: paceline status', ...more })
  const rows = () => [...document.querySelectorAll('.findings > ul > li')].map(li => li.innerText.replace(/\s+/g, ' ').trim())
`

func TestFindingRows(t *testing.T) {
	ctx := open(t, "/ui/", "light", 1280)
	drive(t, ctx, findingTools+`
	  const since = new Date(Date.now() - 10 * 60_000), cause = { code: 'node_down', name: 'n3' }
	  report([
	    finding('quorum_at_risk', 'quorum', undefined, 'one more voter', { cause }),
	    finding('too_few_healthy', 'group', 'web', 'group web is short', { cause, detail: markup }),
	    finding('crash_loop', 'group', 'images', 'group images crashes', { since, detail: markup, hint: markup }),
	    finding('node_down', 'node', 'n3', 'node n3 is down', { since, hint: 'restart it' }),
	    finding('requests_failing', 'group', 'web', 'requests fail', { cause: { code: 'not_listed' } }),
	  ], [{ kind: 'group', name: 'web', message: 'an older node says: ' + markup, hint: 'paceline status' }])

	  same(text('h1').split('.')[0], 'Node n3 is down')
	  same(rows(), [
	    'This needs access to the machine. Restart it As a result: Group web is short, and 1 more for 10 min Events',
	    'Group images crashes ' + markup + ' Advice for 10 min Logs',
	    'Requests fail Advice Failed requests Logs',
	    'An older node says: ' + markup + ' paceline status',
	  ])
	  await seeAsText('.effects')

	  await visit('/ui/groups/web', '.findings')
	  same(rows()[1], 'Group web is short ' + markup + ' Cause: Node n3 is down Advice Logs')

	  report([], [finding('cpu_pressure', 'node', 'n1', 'node n1 is short of CPU')])
	  await visit('/ui/nodes', '.findings')
	  $('.findings [data-route=drain-node]').click()
	  same(text('#sheet-title'), 'Drain n1')
	  store.apply({ nodes: { n1: { ...state.nodes[0], state: 'draining' } } })
	  draw()
	  same($('.findings button'), null) // undraining it would be no remedy

	  report(Array.from({ length: 7 }, (_, k) => finding('crash_loop', 'group', 'g' + k, 'group ' + 'g'.repeat(63) + ' crashes', { since })))
	  await visit('/ui/', '.findings > details')
	  same([rows().length, text('.findings > details > summary')], [5, '2 more'])
	  report(state.problems.slice(0, 2))`)
	sweep(t, ctx, []sight{{}})
}
