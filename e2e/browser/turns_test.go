package browser_test

import (
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestFollowACreditToItsPayment goes from an account to the request that has paid, through a message, another group and a task.
// -screenshots saves its pictures.
func TestFollowACreditToItsPayment(t *testing.T) {
	tier.Require(t, tier.Nightly)
	tier.RequireProgram(t, "python3")
	a := application{t, browser(t), fleetCluster(t)}

	program := []string{"testdata/payments.py", "--turns", "--durable", "--shard-key", "path:2", "--handles", "tasks,groups", "--cpu", "0.01", "--memory", "64"}
	a.deploy("shop", append(program, "--host", "shop.example")...)
	a.deploy("ledger", append(program, "--host", "ledger.example", "--senders", "shop")...)
	for _, payment := range [][2]string{{"order-41", "30"}, {"order-41", "12"}, {markup, "0"}} {
		a.cli("", "durable", "send", "shop", payment[0], "--path", "/orders/{key}/pay", "--body", payment[1])
	}

	must(t, chromedp.Do(a.tab, chromedp.EmulateViewport(desk, 800), chromedp.Navigate(a.address+"/ui/"), chromedp.WaitReady(".view")))
	step := func(name, steps string) {
		t.Helper()
		a.do(durableTools + `
		  const marked = () => all('#key-turns [aria-current]')
		  const turnsOf = async (group, key) => (await get('/v1/keyspaces/' + group + '-data/durable-turns?key=' + key)).turns
		` + steps + `
		  await new Promise(requestAnimationFrame)`)
		if *screenshotsDir != "" {
			saveScreenshot(t, a.tab, filepath.Join(*screenshotsDir, "turns-"+name+".png"))
		}
	}

	step("credit", `
	  await until('three messages', async () => new Set((await turnsOf('ledger', 'anna')).map(t => t.id)).size === 3)
	  await visit('/ui/groups/ledger/keys', '.key-link')
	  await click('#durable-keys', 'anna')
	  await see('#key-values', /balance 42/)
	  await see('#key-turns', /failed.*: status 500/)
	  await seeAsText('#key-turns')
	  same(marked().length, 0)`)

	step("result", `
	  await click('#key-turns', 'message from order-41 in group shop')
	  await see('#key-turns [aria-current]', /result of task charge 200 .*sent to anna in group ledger/)
	  const credit = (await turnsOf('ledger', 'anna')).findLast(t => t.result === 'committed')
	  const sender = (await turnsOf('shop', 'order-41')).find(t => t.started?.[0].id === credit.id)
	  same([location.pathname, location.search, marked().map(row => row.querySelector('small').title)], ['/ui/groups/shop/keys', '', [sender.id]])`)

	step("payment", `
	  await click('#key-turns [aria-current]', 'result of task charge')
	  await see('#key-turns [aria-current]', /POST \/orders\/order-41\/pay 200 .*started task charge/)
	  same(marked().length, 1)
	  await until('the turn is in view', () => marked()[0].getBoundingClientRect().bottom <= innerHeight)`)

	step("effects", `
	  await click('#key-turns [aria-current]', 'started task charge')
	  await until('the task and its result', () => marked().length === 2)`)
	sweepAt(t, a.tab, []sight{{ready: "#key-turns table"}}, phone)
}
