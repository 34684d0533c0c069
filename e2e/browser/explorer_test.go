package browser_test

import (
	"os/exec"
	"strings"
	"testing"
)

// An operation is found, tried, and its line for curl gets the same answer.
func TestExplorer(t *testing.T) {
	ctx := open(t, "/ui/api", "dark", 390)
	line := eval[string](t, ctx, `(async () => {`+until+`
	  const type = (input, text) => { input.value = text; input.dispatchEvent(new Event('input', { bubbles: true })) }
	  const { go } = await import('/ui/js/navigation.js')
	  await until('the operations', () => $('.operations a'))
	  for (const href of [...document.querySelectorAll('.operations a')].map(a => a.pathname)) {
	    go(href, { replace: true })
	    if (!$('.curl') || /undefined|\[object/.test($('.view').textContent)) throw new Error(href + ' is not drawn')
	    if ($('.api .apply') && $('.curl').textContent.includes('-X')) throw new Error(href + ' offers to send a change')
	  }
	  go('/ui/api')
	  type($('.api input'), 'GET groups viewer')
	  await until('the search', () => location.search.includes('viewer') && !$('[href="/ui/api/put-group"]'))
	  $('[href="/ui/api/get-group"]').click()
	  await until('role and schema', () => /required role: viewer.*maxSize/s.test($('.view').textContent))
	  for (const [name, want] of [['web', /200 OK.*"name": "web"/s], ["it's", /40\d .*it's/s]]) {
	    type($('[name=group]'), name)
	    $('.api .apply').click()
	    await until('the answer for ' + name, () => want.test($('.api [role=status]').textContent + $('.answer')?.textContent))
	  }
	  if ($('#page').scrollWidth > 390) throw new Error('wider than the screen')
	  return $('.curl').textContent
	})()`)
	if bad := eval[string](t, ctx, lowContrast) + eval[string](t, ctx, nameless); bad != "" {
		t.Errorf("too pale, or without a name:\n%s", bad)
	}
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("the rest needs curl")
	}
	if out, err := exec.CommandContext(ctx, "sh", "-c", line).Output(); err != nil || !strings.Contains(string(out), "it's") {
		t.Errorf("%s: %v: %s", line, err, out)
	}
}
