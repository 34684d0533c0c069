package browser_test

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"strconv"
	"strings"
	"testing"
)

// groupScript is what a person does on a group's page. A step that cannot be done says what the page shows instead.
const groupScript = `
  const $ = s => document.querySelector(s), { refresh } = await import('/ui/js/store.js'), { draw, go } = await import('/ui/js/navigation.js')
  const wait = async (what, holds) => {
    for (let i = 1, end = performance.now() + 40_000; !holds(); i++) {
      if (performance.now() > end) throw new Error('no ' + what + ' in:\n' + document.body.innerText)
      if (i % 15 === 0) await refresh(), draw()
      await new Promise(r => setTimeout(r, 20))
    }
    return holds()
  }
  const see = (where, text) => wait(text, () => text.test($(where)?.innerText.replace(/\s+/g, ' ') ?? ''))
  const press = async name => (await wait(name, () => $('main button[aria-label^="' + name + '"]'))).click()
  const fill = async fields => {
    for (const [name, value] of Object.entries(fields)) {
      const input = await wait(name, () => $('[name="' + name + '"]'))
      input.value = value
      input.dispatchEvent(new Event('input', { bubbles: true }))
    }
  }
  const submit = async () => (await wait('sheet', () => $('#sheet[open] form'))).requestSubmit()
  const act = async (name, fields = {}) => { await press(name); await fill(fields); await submit(); await wait('end of ' + name, () => !$('#sheet').open) }
  const refused = async why => { await submit(); await see('#sheet [role=alert]', why); (await import('/ui/js/act.js')).closeSheet() }
`

// groupPage is the page of a group that one test has to itself.
type groupPage struct {
	*testing.T
	tab  context.Context
	name string
}

func TestGroupPage(t *testing.T) {
	for name, test := range map[string]func(groupPage){
		"policies": groupPage.policies, "sessions": groupPage.sessions, "canary": groupPage.canary, "migration": groupPage.migration, "words": groupPage.words,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(groupPage{t, open(t, "/ui/", "light", 1280), "page-" + name})
		})
	}
}

// create makes the group, and opens a part of its page.
func (p groupPage) create(part, flags string) {
	p.cli("template create @ --command @sample --cpu 0.01 --memory 32")
	p.cli("group create @ --template @ --max 4 --bake 1ms --wait " + flags)
	p.Cleanup(func() { p.cli("group delete @") })
	p.do(`go('/ui/groups/` + p.name + `/` + part + `')`)
}

// cli runs a command, in which @ stands for the group, and returns its output.
func (p groupPage) cli(line string) []byte {
	p.Helper()
	args := strings.Fields(strings.ReplaceAll(line+" -e "+base, " @ ", " "+p.name+" "))
	out, err := exec.CommandContext(context.WithoutCancel(p.Context()), binary, args...).CombinedOutput()
	if err != nil {
		p.Fatalf("%s: %v: %s", line, err, out)
	}
	return out
}

// do runs steps of groupScript, and checks that the page that they leave can be read.
func (p groupPage) do(steps string) {
	p.Helper()
	if bad := eval[string](p.T, p.tab, `(async () => {`+groupScript+steps+`})().then(() => `+lowContrast+`, e => e.message)`); bad != "" {
		p.Fatal(bad)
	}
}

// copied runs steps that open a sheet, closes it, and returns its line for the CLI.
func (p groupPage) copied(steps string) string {
	p.Helper()
	p.do(steps)
	return drive(p.T, p.tab, `const line = text('[data-as=CLI]'); $('#sheet > form > .acts .act').click(); return line`)
}

// mustRefuse runs a line that is out of date.
func (p groupPage) mustRefuse(line, why string) {
	p.Helper()
	if out, err := runLine(p.T, base, line); err == nil || !strings.Contains(out, why) {
		p.Fatalf("%s: %v, want %q: %s", line, err, why, out)
	}
}

// sweep checks the page as it is, and its sheets.
func (p groupPage) sweep() { sweep(p.T, p.tab, []sight{{}}) }

func (p groupPage) policies() {
	p.create("policies", "--min 0")
	p.do(`await see('.group-part', /No policies are enabled/)
	  await act('Add policy', { name: 'busy', target: 5, type: 'step', threshold: 70, steps: '90=3', 'fallback.size': 2 })
	  await see('.group-part', /1 policy enabled.*Adds 1 instance when cpu is above 70.*3 instances beyond 90.*Falls back to 2 instances/)
	  await press('Add policy'); await fill({ name: 'busy', target: 1 }); await refused(/exists/)
	  await press('Edit policy busy'); await fill({ cooldown: 'soon' }); await refused(/not valid/)
	  await act('Edit policy busy', { threshold: 0, 'fallback.size': '' })
	  await see('.group-entries p', /above 0 .*beyond 90, with a 5m cooldown\.$/)`)
	mustRunLine(p.T, p.copied(`await press('Edit policy busy'); await fill({ steps: '', adjustment: 2 })`))
	p.do(`await see('.group-entries p', /^Adds 2 instances when cpu is above 0 for 2 evaluations, with a 5m cooldown\.$/)
	  await act('Use shadow mode'); await see('.mode', /shadow mode/)
	  await act('Disable'); await see('.mode', /disabled/)
	  await press('Edit policy busy'); await fill({ threshold: 50 })`)
	p.cli("policy update @ busy --threshold 80 --enabled=false")
	p.do(`await see('.group-entries', /above 80/)
	  await wait('draft', () => $('[name=threshold]').value === '50'); await refused(/is at revision/)
	  await act('Enable'); await see('.mode', /enabled/)
	  await act('Delete policy busy')
	  await act('Add policy', { name: 'night', type: 'schedule', 'schedule.cron': '0 22 * * *', 'schedule.duration': '8h', 'schedule.ceiling': 0 })
	  await see('.group-entries', /^night enabled Keeps the size at or below 0 for 8h/)
	  const tab = $('.group-parts [href$=sessions]')
	  tab.focus(); tab.click(); await see('.group-part', /no sessions/); await wait('focus', () => document.activeElement === tab)
	  history.back(); await see('.group-entries', /night/)`)
	p.sweep()
}

func (p groupPage) sessions() {
	p.create("sessions", "--min 1 --host @ --sessions sticky")
	p.cli("session route @ anna")
	p.do(`await see('.group-part', /1 sticky session on 1 instance/)
	  for (const [session, answer] of [['..', /cannot be looked up/], ['bob', /bob: /], ['anna', /anna is pinned to/]]) {
	    await fill({ session }); $('.session-finder form').requestSubmit(); await see('.session-finder', answer)
	  }`)
	p.sweep()
	const unkept = `;if (JSON.stringify([location.href, history.state, sessionStorage]).includes('anna')) throw new Error('the browser keeps the id');`
	p.do(`await press('Delete session'); await submit()` + unkept + `await see('.group-part', /No active sessions.*1 deleted/)
	  go('/ui/api/get-session'); await fill({ session: 'anna' }); await see('.curl', /sessions\/anna/)` + unkept)
}

// A version that fails one request in five is steered by hand, and then taken back by the judge.
func (p groupPage) canary() {
	p.create("versions", "--min 1 --host @")
	p.cli("deploy @ --env SAMPLE_FAULT=flaky --memory 48 --canary 5%,25%,50% --detach")
	p.do(`await see('.rollout', /Canary v2 is receiving 5%.*passes after 2m.*v1 old, 95% baseline.*v2 new, 5%.*Errors –/)
	  await wait('marks', () => ['.side.old', '.side.new'].map(s => $(s).querySelectorAll('.mark').length).join() === '2,1')
	  await see('.head', /3 healthy \(1 desired, 2 for a canary\)/)
	  await see('.version-diff', /SAMPLE_FAULT redacted.*memoryMiB 32 48/)`)
	p.sweep()
	p.do(`const { judge } = await import('/ui/js/judge.js'), { state } = await import('/ui/js/store.js')
	  const rollouts = state.rollouts.filter(r => r.share), groups = state.groups.filter(g => rollouts.some(r => r.group === g.name))
	  const alone = { groups, rollouts, problems: [], warnings: [], traffic: {} }
	  await wait('word on the overview', () => /sending 5% of its traffic to v2/.test(judge({ ...state, ...alone }).detail))`)
	pause := p.copied(`await press('Pause')`)
	resume := p.copied(`await act('Pause'); await see('.rollout h2', /is paused/); await press('Resume')`)
	promote := p.copied(`await act('Resume'); await press('Promote')`) + " --detach"
	p.do(`await press('Promote')`)
	mustRunLine(p.T, promote)
	p.mustRefuse(promote, "already advanced to 25%")
	p.do(`await refused(/already advanced/); await see('.stages [aria-current]', /Canary 25/)
	  await act('Promote'); await see('.rollout h2', /receiving 50%/)`)
	p.loadWhileRunning()
	p.do(`await see('.rollout', /rolled back.*Canary 50% stopped/)
	  await see('.side.old', /Errors 0%.*p99 \d/); await see('.side.new', /Errors \d\d\.\d%.*p99 \d/)
	  $('.group-parts [href$=rollouts]').click(); await see('.group-entries', /v1 → v2.*rolled back.*Canary: \d\d\.\d% errors/)`)
	p.sweep()
	p.cli("deploy @ --env COLOUR=blue --detach")
	back := p.copied(`await see('.rollout h2', /v3/); await press('Roll back to v1')`)
	p.do(`await press('Roll back to v1')`)
	p.cli("deploy @ --env COLOUR=green --detach")
	for _, line := range []string{pause, resume + " --detach", promote, back + " --detach"} {
		p.mustRefuse(line, "rollout 4")
	}
	p.do(`await refused(/is at rollout 4/); await see('.rollout h2', /v4/)
	  await act('Roll back to v1', { reason: 'green & wrong' }); await see('.rollout', /Rolled back by .*green & wrong/)`)
}

// loadWhileRunning sends requests to the group until the judge has a verdict.
func (p groupPage) loadWhileRunning() {
	api, err := url.Parse(base)
	must(p.T, err)
	port, _ := strconv.Atoi(api.Port())
	ctx, cancel := context.WithTimeout(p.Context(), patience)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://127.0.0.1:%d/whoami", port+80), nil)
	must(p.T, err)
	req.Host = p.name
	for strings.Contains(string(p.cli("rollout list @")), "running") {
		for range 100 {
			res, err := http.DefaultClient.Do(req)
			must(p.T, err)
			must(p.T, res.Body.Close())
		}
	}
}

// The sample answers a stop with status 0, so nobody knows whether it has done its work as a migration.
func (p groupPage) migration() {
	p.create("runs?run=1", "--min 0")
	p.do(`await see('.group-part', /No runs yet/)`)
	p.cli("deploy @ --run-first @sample --detach")
	p.do(`for (const [run, answer] of [[1, 'Retry'], [2, 'Mark as done']]) {
	    (await wait('link', () => $('.rollout a[href$="run=' + run + '"]'))).click()
	    await see('.stages [aria-current]', /Migration/); await see('.log', /sample: instance/)
	    await act('Stop: run ' + run); await see('.rollout', /needs your decision Retry Mark as done Roll back The outcome of run \d .*is unknown/)
	    await act(answer + ': run ' + run)
	  }
	  await see('.stages', /Migration passed/); await see('.group-entries', /Run 2.*marked as done.*Run 1.*was retried/)`)
	p.sweep()
}

// Each state of a rollout is told, and offers only the acts that the cluster would take.
func (p groupPage) words() {
	for rollout, want := range map[string]string{
		`replaced: 2`:                      `has replaced 2 of 3.*healthy for 10s.*\| Pause,Roll back$`,
		`shares: [100]`:                    `switches at once.*\| Pause,Roll back$`,
		`shares: [100], share: 100`:        `is receiving all traffic.*v1 keeps running for 5m.*\| Pause,Promote,Roll back$`,
		`rollback: true`:                   `rollback to v2.*\| Pause$`,
		`state: 'stalled'`:                 `has stalled.*\| Pause,Resume,Roll back$`,
		`state: 'failed', from: undefined`: `keeps retrying.*\| Resume$`,
		`state: 'rolling_back', stuck: 1`:  `stuck rolling back.*\| $`,
	} {
		p.do(`const { headline, gate, millis, steering } = await import('/ui/js/group/rollout.js')
		  const g = { name: 'web', template: 'web', desired: 3 }
		  const r = { state: 'running', from: { ...g, version: 1 }, to: { ...g, version: 2 }, ` + rollout + ` }
		  const got = [headline(r, g), gate(r, g), steering(g, r).filter(Boolean).map(button => button.kids)].join(' | ')
		  if (!/` + want + `/.test(got)) throw new Error(got)
		  if (millis('1m3.5s') + millis('500µs') !== 63500.5) throw new Error('a duration is misread')`)
	}
}
