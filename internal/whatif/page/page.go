package page

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"html"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/whatif"
)

// The numbers of points in a timeline that suit a page and a picture.
const (
	HTMLPoints = 960
	SVGPoints  = 240
)

var (
	//go:embed page.css
	pageStyle string
	//go:embed chart.css
	chartStyle string
)

// markup is a document being written.
type markup struct{ bytes.Buffer }

// add formats a line, and escapes the arguments that are strings.
func (m *markup) add(format string, args ...any) {
	for i, arg := range args {
		if text, ok := arg.(string); ok {
			args[i] = html.EscapeString(text)
		}
	}
	m.WriteString(fmt.Sprintf(format, args...) + "\n")
}

// HTML returns a page with the table, a chart for each run, and the model. The title may be empty.
func HTML(b *client.Backtest, title string) []byte {
	var m markup
	title = cmp.Or(title, "Backtest of "+b.Group)
	m.add(`<!doctype html><html lang="en"><head><meta charset="utf-8"/><meta name="viewport" content="width=device-width, initial-scale=1"/>`)
	m.add(`<title>%s</title><style>%s</style></head><body><main>`, title, []byte(pageStyle+chartStyle))
	m.add(`<h1>%s</h1><p>%s.</p>`, title, whatif.Heading(b))
	m.table(b)
	for _, note := range b.Notes {
		m.add(`<p class="note">Note: %s.</p>`, note)
	}
	for _, run := range b.Runs {
		m.add(`<h2>%s</h2>`, run.Name)
		for _, rule := range run.Policies {
			m.add(`<p>%s</p>`, rule)
		}
		m.add(`<div class="scroll">`)
		c := newChart(&m, b, 1040, 0, run)
		c.begin(run.Name)
		c.draw(run, client.BacktestRun{})
		m.add(`</svg></div>`)
	}
	m.model(b)
	m.add(`</main></body></html>`)
	return m.Bytes()
}

// SVG returns a picture of the changed settings beside the current ones, or else of the current ones.
func SVG(b *client.Backtest, title string) []byte {
	var run, before client.BacktestRun
	for _, r := range b.Runs {
		if r.Kind != client.RunModel {
			run, before = r, run
		}
	}
	var m markup
	title = cmp.Or(title, b.Group+" "+run.Name)
	c := newChart(&m, b, 720, 24, run)
	c.begin(title)
	m.add(`<style>%s</style><text class="title" x="16" y="26">%s</text>`, []byte(chartStyle), title)
	c.draw(run, before)
	m.add(`</svg>`)
	return m.Bytes()
}

func (m *markup) table(b *client.Backtest) {
	rows := whatif.Table(b)
	m.add(`<div class="scroll"><table><thead><tr>`)
	for _, title := range rows[0] {
		m.add(`<th>%s</th>`, title)
	}
	m.add(`</tr></thead><tbody>`)
	for i, row := range rows[1:] {
		m.add(`<tr class="%s">`, b.Runs[i].Kind)
		for _, cell := range row {
			m.add(`<td>%s</td>`, cell)
		}
		m.add(`</tr>`)
	}
	m.add(`</tbody></table></div>`)
}

func (m *markup) model(b *client.Backtest) {
	m.add(`<h2>The model</h2><p>Every row is simulated on the same load; “as it was” repeats the recorded sizes. Other autoscalers are
models of their algorithms with default settings. Need is the load divided by the capacity; supply counts the serving instances.
Above capacity is the share of the time with more need than supply. Violations are the share of the load that was late or dropped.
A turn reverses a change of the last 10 minutes. Charts show means, which hide short peaks.</p><dl>`)
	p := b.Model
	flag := func(name string, value any, meaning string) {
		m.add(`<dt><code>--%s=%v</code></dt><dd>%s</dd>`, name, value, meaning)
	}
	flag("capacity", *p.Capacity, "the load that one instance is stated to carry")
	flag("carries", fmt.Sprint(*p.Carries, "%"), "the share of it that an instance really carries")
	if p.Price != nil {
		flag("price", *p.Price, "for one instance and hour")
	}
	flag("startup", *p.Startup, "from launch to serving")
	flag("drain", *p.Drain, "a removed instance is still paid for")
	flag("service-time", *p.ServiceTime, "for a request that does not wait")
	flag("objective", *p.Objective, "a slower answer is a violation")
	flag("queue-timeout", *p.QueueTimeout, "requests that would wait longer are dropped")
	flag("min", *p.MinSize, "the least size")
	flag("max", *p.MaxSize, "the greatest size")
	flag("peer-target", fmt.Sprint(*p.PeerTarget, "%"), "the utilisation that other autoscalers aim at")
	flag("warmup", p.Warmup, "played first, and not scored")
	flag("shape", p.Shape, "how the load runs between two samples")
	flag("scatter", p.Scatter, "whether each second gets the randomness of real arrivals")
	m.add(`</dl>`)
}
