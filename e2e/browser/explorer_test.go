package browser_test

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/pacelinehq/paceline/internal/testing/tier"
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
	    if ($('.api .apply') && $('.curl').textContent.includes('-X')) throw new Error(href + ' sends a change without the sheet')
	    if (/body\.json|@FILE/.test($('.curl').textContent)) throw new Error(href + ' has no example')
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
	tier.RequireProgram(t, "curl")
	if out, err := exec.CommandContext(ctx, "sh", "-c", line).Output(); err != nil || !strings.Contains(string(out), "it's") {
		t.Errorf("%s: %v: %s", line, err, out)
	}
}

// The line of an example works in a shell as it is. A write is sent from its sheet, which shows a refusal.
func TestExplorerSendsExamples(t *testing.T) {
	ctx := browser(t)
	api := newHome(t).host.StartNodes(binary, 1, "--open-api")[0].API()
	must(t, chromedp.Do(ctx, chromedp.Navigate("http://"+api+"/ui/api"), chromedp.WaitReady(".view")))
	paste := func(path, edit, want string) {
		t.Helper()
		line := drive(t, ctx, `await visit('`+path+`', '.curl');`+edit+`; return text('.curl')`)
		if out, err := exec.CommandContext(ctx, "sh", "-c", line).Output(); err != nil || !strings.Contains(string(out), want) {
			t.Fatalf("%s: %v: %s", line, err, out)
		}
	}
	tier.RequireProgram(t, "curl")

	paste("/ui/api/put-template", "", `"path":"/healthz"`)
	paste("/ui/api/put-group", "", `"maxSize":6`)
	paste("/ui/api/patch-group", `type('[name=body]', '{"labels": {"a": "it\'s $HOME"}}')`, `"a":"it's $HOME"`)

	drive(t, ctx, `
	  const maxSize = async () => (await (await fetch('/v1/groups/web?consistency=strong')).json()).maxSize
	  type('[name=body]', '{"maxSize": "many"}')
	  await openSheet('patch-group')
	  confirm()
	  await until('the refusal', () => /Nothing was changed.*maxSize must be an integer/.test(text('#sheet')))
	  $('#sheet .acts .act').click()

	  type('[name=body]', '{"maxSize": 7}')
	  await openSheet('patch-group')
	  same([await maxSize(), location.search], [6, ''])
	  confirm()
	  await until('the response', () => !$('#sheet').open && /^200/.test(text('.api [role=status]')) && text('.answer').includes('"maxSize": 7'))

	  await visit('/ui/api/put-keyspace?keyspace=carts', '.curl')
	  type('[name=body]', '{"shards": 1}')
	  await openSheet('put-keyspace')
	  confirm()
	  await until('the keyspace', () => /^201/.test(text('.api [role=status]')))

	  // A key's value is no JSON of the API, and its write takes no Idempotency-Key.
	  await visit('/ui/api/put-key?keyspace=carts', '.curl')
	  type('[name=body]', '@text')
	  await openSheet('put-key')
	  confirm()
	  await until('the key', () => !$('#sheet').open)
	  same([text('.api [role=status]').slice(0, 3), await (await fetch('/v1/keyspaces/carts/keys/alice')).text()], ['200', '@text'])

	  for (const path of ['restore-backup', 'sign-in', 'create-recovery-key']) {
	    await visit('/ui/api/' + path, '.curl')
	    same([path, $('.api [data-route]')], [path, null])
	  }

	  for (const path of ['suspend-policy?policy=..', 'put-group?If-Match=%03x%0A']) {
	    await visit('/ui/api/' + path, '.curl')
	    same([path, text('.curl').startsWith('# '), $('.api [data-route]')], [path, true, null])
	  }`)
	paste("/ui/api/put-key?keyspace=carts&key=bob", "", `"key":"bob"`)
}
