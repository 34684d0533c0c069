package browser_test

import "testing"

// The bar's search finds a guide by the words of its row in the table of contents.
func TestSearchFindsTheGuide(t *testing.T) {
	drive(t, open(t, "/ui/nodes", "light", 1280), `
	  $('.find').click()
	  for (const words of ['durable keys', 'Actors', 'actor']) {
	    type('#dialog input', 'xyzzy')
	    same($('#found [href^="/ui/manual"]'), null)
	    type('#dialog input', words)
	    await until(words, () => $('#found [href^="/ui/manual"]')?.pathname === '/ui/manual/durable-keys')
	  }`)
}

// A search leads to a heading far down its page, and a link leads on from there.
func TestManual(t *testing.T) {
	fleetScript(t, open(t, "/ui/manual", "light", 390), `
	  await says('article h1', /The Paceline manual/)
	  type('[name=search]', 'replace a dead machine')
	  const hit = await until(() => $('.hit a[href="/ui/manual/cluster#replace-a-dead-machine"]'))

	  hit.click()
	  await until(() => {
	    const top = $('[data-anchor=replace-a-dead-machine]')?.getBoundingClientRect().top
	    return scrollY > 0 && top > 0 && top < innerHeight
	  })

	  $('article a[href^="/ui/manual/reference/cluster"]').click()
	  await says('article h1', /The cluster in detail/)
	  check($('#page').scrollWidth <= 390, 'wider than the screen')

	  const { hint } = await import('/ui/js/hint.js'), { render } = await import('/ui/js/dom.js')
	  const p = document.createElement('p'), advice = 'docs/security.md says how; see docs/troubleshooting.md#lost-changes. Retry'
	  render(p, hint(advice))
	  const links = [...p.querySelectorAll('a')].map(a => a.getAttribute('href')).join()
	  check(p.textContent === advice && links === '/ui/manual/security,/ui/manual/troubleshooting#lost-changes', p.outerHTML)`)
}
