package page

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
)

// The layout of a chart in pixels: a legend, the plot of instances, a strip of violations, the times.
const (
	marginLeft, marginRight = 56, 24
	legendHeight            = 42
	plotHeight              = 150
	stripGap, stripHeight   = 18, 26
	axisHeight              = 30
)

// chart draws one run over time.
type chart struct {
	*markup
	from, to   time.Time
	width, top int
	// instances and violations are the upper ends of the two scales.
	instances, violations float64
}

// newChart returns a chart whose scales fit a run and all the group's own runs. So charts can be compared,
// and a model that overshoots does not flatten the others.
func newChart(m *markup, b *client.Backtest, width, top int, run client.BacktestRun) *chart {
	c := &chart{markup: m, from: b.From, to: b.To, width: width, top: top, instances: 1, violations: 1}
	for _, r := range b.Runs {
		for _, p := range r.Timeline {
			c.violations = max(c.violations, p.Violations)
			if r.Kind != client.RunModel || r.Name == run.Name {
				c.instances = max(c.instances, p.Need, p.Supply)
			}
		}
	}
	c.instances, c.violations = c.instances*1.05, roundUp(c.violations)
	return c
}

// roundUp returns the next of 1, 2, 5, 10, 20 and so on.
func roundUp(v float64) float64 {
	unit := math.Pow(10, math.Floor(math.Log10(max(v, 1))))
	for _, factor := range []float64{1, 2, 5} {
		if v <= factor*unit {
			return factor * unit
		}
	}
	return 10 * unit
}

func (c *chart) plotBase() int  { return c.top + legendHeight + plotHeight }
func (c *chart) stripBase() int { return c.plotBase() + stripGap + stripHeight }

func (c *chart) x(t time.Time) int {
	return marginLeft + int(math.Round(float64(c.width-marginLeft-marginRight)*t.Sub(c.from).Seconds()/c.to.Sub(c.from).Seconds()))
}

func (c *chart) y(instances float64) int {
	return c.plotBase() - int(math.Round(plotHeight*instances/c.instances))
}

// begin opens the svg element.
func (c *chart) begin(name string) {
	height := c.stripBase() + axisHeight
	c.add(`<svg xmlns="http://www.w3.org/2000/svg" class="chart" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" role="img" aria-label="%s">`,
		c.width, height, name+": demand, supply and violations over time")
	c.add(`<rect class="sheet" x=".5" y=".5" width="%d" height="%d" rx="6"/>`, c.width-1, height-1)
}

// draw adds a run, and the supply of another one, which may be empty.
func (c *chart) draw(run, before client.BacktestRun) {
	c.legend(run, before)
	for n := 0.0; n <= c.instances; n += roundUp(c.instances / 5) {
		c.gridLine(c.y(n), fmt.Sprint(n))
	}
	c.gridLine(c.stripBase()-stripHeight, fmt.Sprint(c.violations, "%"))
	c.gridLine(c.stripBase(), "")
	c.times()
	supply := func(p client.BacktestPoint) int { return c.y(p.Supply) }
	c.path("need", run.Timeline, c.plotBase(), func(p client.BacktestPoint) int { return c.y(p.Need) })
	c.path("before", before.Timeline, 0, supply)
	c.path("supply", run.Timeline, 0, supply)
	late := func(p client.BacktestPoint) int {
		return c.stripBase() - int(math.Ceil(stripHeight*p.Violations/c.violations))
	}
	c.path("before", before.Timeline, 0, late)
	c.path("late", run.Timeline, c.stripBase(), late)
}

func (c *chart) legend(run, before client.BacktestRun) {
	const box, line = "m0-5h16v10h-16z", "h16"
	x, y := 16, c.top+21
	entry := func(class, shape, text string) {
		c.add(`<path class="%s" d="M%d %d%s"/><text x="%d" y="%d">%s</text>`, class, x, y, shape, x+22, y+4, text)
		x += 44 + 6*len(text)
	}
	entry("need", box, "demand, in instances")
	entry("late", box, "violations")
	if before.Name == "" {
		entry("supply", line, "supply")
		return
	}
	entry("before", line, before.Name)
	entry("supply", line, "supply: "+run.Name)
}

func (c *chart) gridLine(y int, label string) {
	c.add(`<path class="grid" d="M%d %d.5H%d"/><text x="%d" y="%d" text-anchor="end">%s</text>`, marginLeft, y, c.width-marginRight, marginLeft-8, y+4, label)
}

// times labels the horizontal axis at round times.
func (c *chart) times() {
	const minute, hour, day = 60, 3600, 86400
	least := c.to.Sub(c.from) / time.Duration(c.width/80)
	step := least.Truncate(day*time.Second) + day*time.Second
	for _, seconds := range []time.Duration{1, 5, 15, 30, minute, 5 * minute, 10 * minute, 30 * minute, hour, 3 * hour, 6 * hour, 12 * hour} {
		if seconds*time.Second >= least {
			step = seconds * time.Second
			break
		}
	}
	for t := c.from.UTC().Add(step - 1).Truncate(step); t.Before(c.to); t = t.Add(step) {
		layout := "15:04"
		if step < time.Minute {
			layout = time.TimeOnly
		} else if t.Unix()%day == 0 {
			layout = "Jan 2"
		}
		c.add(`<path class="grid" d="M%d %dv5"/><text x="%[1]d" y="%[3]d" text-anchor="middle">%s</text>`, c.x(t), c.stripBase(), c.stripBase()+19, t.Format(layout))
	}
}

// path draws points as steps, and leaves gaps empty. With a base it draws the area down to that height.
func (c *chart) path(class string, points []client.BacktestPoint, base int, y func(client.BacktestPoint) int) {
	var d strings.Builder
	for i, p := range points {
		switch first := i == 0 || p.From.After(points[i-1].To); {
		case first && base > 0:
			fmt.Fprintf(&d, "M%d %dV%d", c.x(p.From), base, y(p))
		case first:
			fmt.Fprintf(&d, "M%d %d", c.x(p.From), y(p))
		case y(p) != y(points[i-1]):
			fmt.Fprintf(&d, "H%dV%d", c.x(p.From), y(p))
		}
		if i == len(points)-1 || points[i+1].From.After(p.To) {
			fmt.Fprintf(&d, "H%d", c.x(p.To))
			if base > 0 {
				fmt.Fprintf(&d, "V%dz", base)
			}
		}
	}
	if d.Len() > 0 {
		c.add(`<path class="%s" d="%s"/>`, class, d.String())
	}
}
