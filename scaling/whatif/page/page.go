package page

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"html"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/scaling/whatif"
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
	m.add(`<h2>The model</h2><p>Every row is simulated on the same load; “recorded sizes” replays the sizes that the group actually had.
Other autoscalers are models of their algorithms with default settings. Demand is the load divided by the capacity per instance; supply is
the number of serving instances. Above capacity is the share of time in which demand exceeded supply. Violations are the share of the load
that was late or dropped. A turn is a size change that reverses one from the previous 10 minutes. Charts show averages, which hide short peaks.</p><dl>`)
	p := b.Model
	flag := func(name string, value any, meaning string) {
		m.add(`<dt><code>--%s=%v</code></dt><dd>%s</dd>`, name, value, meaning)
	}
	flag("capacity", *p.Capacity, "nominal capacity per instance")
	flag("carries", fmt.Sprint(*p.Carries, "%"), "actual capacity per instance, as a percentage of the nominal one")
	if p.Price != nil {
		flag("price", *p.Price, "hourly price per instance")
	}
	flag("startup", *p.Startup, "time from launch until an instance serves")
	if p.MaxThroughput != nil {
		flag("max-throughput", *p.MaxThroughput, "most load that all instances serve together")
	}
	for _, c := range b.Changes {
		flag("change", whatif.FormatChange(c), "a change of the model, at that time from the start of the load")
	}
	flag("drain", *p.Drain, "how long a removed instance is still billed")
	flag("service-time", *p.ServiceTime, "time to serve a request, without queueing")
	flag("objective", *p.Objective, "latency objective; slower responses count as violations")
	flag("queue-timeout", *p.QueueTimeout, "maximum time in the queue before a request is dropped")
	flag("min", *p.MinSize, "minimum group size")
	flag("max", *p.MaxSize, "maximum group size")
	flag("peer-target", fmt.Sprint(*p.PeerTarget, "%"), "target utilization of the other autoscalers")
	flag("warmup", p.Warmup, "initial period that is simulated but not scored")
	flag("shape", p.Shape, "interpolation between samples")
	flag("scatter", p.Scatter, "whether random variation is added to each second's arrivals")
	m.add(`</dl>`)
}
