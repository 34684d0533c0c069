package browser_test

import (
	"os"
	"regexp"
	"testing"
)

// findingTools show the page other findings. It gets no further status, which would replace them:
// it reads one at a time, so none is under way once a read is held.
const findingTools = applicationTools + `
  let isHeld = false
  intercept('/v1/status', () => new Promise(() => { isHeld = true }))
  store.refresh()
  await until('a read of the status is held', () => isHeld)

  const report = (problems, warnings = []) => {
    Object.assign(state, { problems, warnings })
    draw()
  }
  const finding = (code, kind, name, summary, more) => ({ code, kind, name, summary, message: summary, hint: 'see: paceline status', ...more })
  const rows = () => [...document.querySelectorAll('.findings > ul > li')].map(li => li.innerText.replace(/\s+/g, ' ').trim())
`

// Each rule of the diagnosis has controls, or says why the browser cannot help. No link of a remedy leads nowhere.
// The codes are those of the manual, which the diagnosis's TestDocsListEveryCode holds to its rules.
func TestEveryFindingHasARemedy(t *testing.T) {
	manual, err := os.ReadFile("../../docs/reference/monitoring.md")
	must(t, err)

	codes := ""
	for _, row := range regexp.MustCompile("(?m)^\\| `(\\w+)` \\| (?:problem|warning) \\|").FindAllSubmatch(manual, -1) {
		codes += "'" + string(row[1]) + "', "
	}

	drive(t, open(t, "/ui/nodes/n2", "light", 1280), findingTools+`
	  const { remedies } = await import('/ui/js/remedies.js'), { pages } = await import('/ui/js/main.js'), { parts } = await import('/ui/js/pages/group.js')
	  const { findings } = await import('/ui/js/diagnosis.js'), { findingList } = await import('/ui/js/findings.js'), { render } = await import('/ui/js/dom.js')
	  const codes = [`+codes+`], box = document.createElement('div')
	  same([...remedies.keys()].sort(), codes.sort())

	  const operations = Object.values((await (await fetch('/openapi.json')).json()).paths).flatMap(Object.values).map(o => o.operationId)
	  const exists = ([page, name, part]) => page in pages && (page !== 'api' || operations.includes(name)) && (!part || part in parts)
	  state.nodes = [...state.nodes, { name: 'web' }] // the subject is a group and a node
	  const faults = codes.flatMap(code => {
	    state.nodes.at(-1).state = code === 'all_nodes_drained' ? 'draining' : 'ready'
	    render(box, findingList(findings({ problems: [finding(code, 'group', 'web', 'it is wrong')], warnings: [] })))
	    const dead = [...box.querySelectorAll('a')].filter(a => !exists(a.pathname.split('/').slice(2))).map(a => code + ' links to ' + a.pathname)
	    return box.querySelector('.acts > *, .advice em') ? dead : [code + ' has neither a control nor a reason']
	  })
	  state.nodes = state.nodes.slice(0, -1)
	  same(faults, [])`)
}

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
	  ], [{ code: 'new', kind: 'group', name: 'web', summary: 'a newer node says: ' + markup, hint: 'paceline status' }])

	  same(text('h1').split('.')[0], 'Node n3 is down')
	  same(rows(), [
	    'This needs access to the machine. Restart it As a result: Group web is short, and 1 more for 10 min Events',
	    'Group images crashes ' + markup + ' Advice for 10 min Logs',
	    'Requests fail Advice Failed requests Logs',
	    'A newer node says: ' + markup + ' paceline status Copy',
	  ])
	  await seeAsText('.effects')

	  await visit('/ui/groups/web', '.findings')
	  same(rows()[1], 'Group web is short ' + markup + ' Cause: Node n3 is down Advice Logs')

	  report([finding('requests_failing', 'group', 'web', 'requests fail', { cause: { code: 'node_flapping', name: 'n3' } })],
	    [finding('cpu_pressure', 'node', 'n1', 'node n1 is short of CPU'), finding('node_flapping', 'node', 'n3', 'node n3 is unstable')])
	  await visit('/ui/', '.findings')
	  same(rows().map(row => row.includes('As a result: Requests fail')), [true, false])

	  report([], [finding('cpu_pressure', 'node', 'n1', 'node n1 is short of CPU')])
	  await visit('/ui/nodes', '.findings')
	  $('.findings [data-route=drain-node]').click()
	  same(text('#sheet-title'), 'Drain n1')
	  store.apply({ nodes: { n1: { ...state.nodes[0], state: 'draining' } } })
	  draw()
	  same($('.findings .acts button'), null) // undraining it would be no remedy

	  report(Array.from({ length: 7 }, (_, k) => finding('crash_loop', 'group', 'g' + k, 'group ' + 'g'.repeat(63) + ' crashes', { since })))
	  await visit('/ui/', '.findings > details')
	  same([rows().length, text('.findings > details > summary')], [5, '2 more'])
	  report(state.problems.slice(0, 2))`)
	sweep(t, ctx, []sight{{}})
}
