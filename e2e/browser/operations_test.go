package browser_test

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"time"
)

// These steps of TestApplication are what an operator looks up.

func (a application) usage() {
	a.do(`
	  await visit('/ui/groups/db')
	  await see('[aria-label=Instances]', /cores? of 0.01 cores reserved [\d.]+ MiB of 32 MiB reserved/)

	  const [i] = instances('db')
	  await visit('/ui/instances/' + i.id)
	  await see('.facts', /Memory used [\d.]+ MiB of 32 MiB reserved File descriptors \d+ of \d+ Disk used by volumes .*, none reserved/)

	  await visit('/ui/nodes/' + i.node)
	  await see('.facts', /Disk used [\d.,]+ .iB of [\d.,]+ .iB none reserved/)
	  await see('[aria-label=Instances]', /db \S+ [\d.]+ cores? of 0.01 cores reserved/)`)
}

// The imported history has one peak, three days ago.
func (a application) charts() {
	csv := "time,requests\n"
	start := time.Now().Add(-4 * 24 * time.Hour).Truncate(time.Minute)
	for minute := range 2 * 24 * 60 {
		requests := 10
		if minute == 24*60+7 {
			requests = 700
		}
		csv += fmt.Sprintf("%s,%d\n", start.Add(time.Duration(minute)*time.Minute).UTC().Format(time.RFC3339), requests)
	}
	a.cli("", "group", "restart", "site")
	a.cli(csv, "history", "import", "site", "-f", "-")
	a.cli("", "group", "update", "site", "--max", "3")
	a.cli("", "group", "scale", "site", "3")
	a.cli("", "group", "scale", "site", "2")

	a.do(`
	  const choose = label => [...document.querySelectorAll('.ranges button')].find(b => b.textContent === label).click()
	  const requests = () => $('svg[aria-label^="Requests/s"]')
	  await visit('/ui/groups/site', '.ranges')

	  choose('Week')
	  await until('the peak', () => requests()?.querySelectorAll('.axis')[1].textContent === '800')
	  same([location.search, /\d [A-Z][a-z]{2}/.test(text('.times')), requests().querySelector('.line').getAttribute('d').split('L').length <= 720], ['?range=week', true, true])
	  await until('the marks', () => requests().querySelector('.deploy-mark') && document.querySelectorAll('.change').length === 2)

	  choose('Day')
	  await see('.charts', /No load was recorded in this range/)

	  const rows = Array.from({ length: 1440 }, (_, k) => new Date(Date.now() - (1440 - k) * 60_000).toISOString() + (k === 1439 ? ',0' : ',2'))
	  const real = fetch
	  window.fetch = async (url, options) => url.includes('/history?') ? new Response(['time,size(serving)', ...rows].join('\n')) : real(url, options)
	  store.refresh()
	  await see('.chart figcaption', /healthy 0/) // a short outage is not merged away

	  await visit('/ui/groups/site?at=' + (Date.now() - 30 * 60_000))
	  same(text('.ranges [aria-pressed=true]'), 'Hour')`)
}

func (a application) failedRollout() {
	a.cli("", "deploy", "site", "--detach", "--command", "/bin/sh", "--arg=-c", "--arg", "echo 'cannot open "+markup+"'; exit 3")
	a.do(`
	  await visit('/ui/groups/site')
	  await see('.rollout .failure', /Instance \S+ of v\d on n\d failed .*exit status 3.* cannot open/)
	  await seeAsText('.rollout .failure')`)
	sweep(a.T, a.tab, []sight{{}})

	a.do(`
	  await until('the rollback', () => state.ended.some(r => r.state === 'rolled_back'))
	  state.rollouts = [] // as when the card has faded
	  await visit('/ui/groups/site/rollouts')
	  await see('.group-entries li', /was rolled back.*cannot open/)`)
}

func (a application) backups() {
	a.do(`
	  await visit('/ui/backups')
	  await see('#page', /No backups are scheduled 1 volume is unprotected.*db\/data on n\d – unprotected/)`)

	a.cli("", "cluster", "recovery-key", filepath.Join(a.TempDir(), "recovery.key"))
	a.cli("", "backup", "schedule", "set", "nightly", "--at", "0 3 1 1 *", "--dir", "nightly")
	a.do(`
	  await see('#page', /No scheduled backup has succeeded yet.*It has saved no complete backup yet. Next backup in/)
	  await openSheet('run-backup-schedule')
	  await submit()
	  await see('#page', /The last backup succeeded .* ago.*Last success .*saved by n\d.*1 file/)`)

	a.cli("", "backup", "schedule", "set", "nightly", "--dir", "/elsewhere/"+markup)
	a.do(`
	  await openSheet('run-backup-schedule')
	  await submit()
	  await see('#page', /Backup schedule nightly has failed 1 time.*The last attempt failed .*--backup-dir/)
	  await seeAsText('.group-entries')

	  const backup = { state: 'saved', savedAt: new Date(Date.now() - 3 * 3600_000), schedule: 'nightly', reason: markup }
	  intercept('sizes=false&limit=1000', async () => Response.json({ items: [{ group: 'db', name: 'data', backup }] }))
	  store.refresh()
	  await see('[aria-label=Volumes]', /db\/data 3 h ago .*by schedule nightly saved/)
	  await seeAsText('[aria-label=Volumes]')`)
	sweep(a.T, a.tab, []sight{{}})
}

func (a application) accessLog() {
	proxy := a.do(`return state.nodes[0].traffic`)
	for _, path := range []string{"/", "/missing"} {
		req, err := http.NewRequestWithContext(a.Context(), http.MethodGet, "http://"+proxy+path, nil)
		must(a, err)
		req.Host = "shop.example"
		req.Header.Set("User-Agent", markup)

		res, err := http.DefaultClient.Do(req)
		must(a, err)
		must(a, res.Body.Close())
	}

	a.do(`
	  await visit('/ui/access-log/site')
	  await see('tbody', /404 GET shop.example\/missing.* 200 GET shop.example\/ 127.0.0.1/)
	  await seeAsText('tbody')`)
	sweep(a.T, a.tab, []sight{{}})

	a.do(`
	  await visit('/ui/access-log/site?status=4xx', 'tbody')
	  same($('tbody').rows.length, 1)
	  type('[name=client]', 'nobody')
	  await see('#page .wait', /client/)

	  state.caller = { ...state.caller, routes: {} }
	  draw()
	  same([$('tbody'), /requires the operator role/.test(text('#page'))], [null, true])`)
}

func (a application) search() {
	a.cli("", "group", "update", "site", "--host", "shop.example", "--host", "*.tenants.example")
	a.cli("", "policy", "create", "site", "steady", "--type", "target", "--metric", "requests", "--target", "100", "--mode", "shadow")
	a.cli("http://127.0.0.1:1/", "secret", "set", "hook")
	a.cli("", "notifier", "create", "pager", "--url-secret", "hook", "--paused")

	a.do(`$('.find').click()`)
	for _, row := range []string{
		"shop.example → /ui/groups/site",
		"https://Acme.tenants.example/cart → /ui/groups/site",
		"cron nightly → /ui/groups/site/crons",
		"steady → /ui/groups/site/policies",
		"backup nightly → /ui/backups#nightly",
		"api-key → /ui/secrets#api-key",
		"pager → /ui/notifiers#pager",
		"db/data → /ui/groups/db/volumes",
		"template db → /ui/apply?kind=template&name=db",
		"n2 → /ui/nodes/n2",
		"access → /ui/access-log",
	} {
		words, href, _ := strings.Cut(row, " → ")
		a.do(fmt.Sprintf(`
		  type('#dialog input', %q)
		  await until(%q, () => $('#found a')?.getAttribute('href') === %q)`, words, row, href))
	}
}
