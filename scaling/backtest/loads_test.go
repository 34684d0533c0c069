package backtest_test

import (
	"encoding/csv"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/scaling/backtest"
)

const day = 24 * time.Hour

var (
	monday = time.Date(2026, 1, 5, 0, 0, 0, 0, time.UTC)
	shapes = []backtest.Shape{backtest.Lines, backtest.Steps}
)

// must returns the value of a call whose input is part of the test.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// trace is a named series of request rates.
type trace struct {
	name    string
	step    time.Duration
	samples []float64
}

// load scales the trace to a peak of 3,200 requests a second.
func (tr trace) load(shape backtest.Shape) backtest.Load {
	scaled, peak := slices.Clone(tr.samples), slices.Max(tr.samples)
	for i := range scaled {
		scaled[i] *= 3200 / peak
	}
	return must(backtest.NewLoad(monday, tr.step, scaled, shape))
}

// model scores days 8 and later where there are so many.
func (tr trace) model() backtest.Model {
	m := backtest.DefaultModel()
	m.Points = 0
	if time.Duration(len(tr.samples))*tr.step > 8*day {
		m.Warmup = 7 * day
	}
	return m
}

func run(t testing.TB, m backtest.Model, load backtest.Load, s backtest.Scaler) backtest.Result {
	t.Helper()
	r, err := backtest.Run(t.Context(), m, load, s)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func readTrace(name string) trace {
	text := must(os.ReadFile("testdata/" + name + ".csv"))
	rows := must(csv.NewReader(strings.NewReader(string(text))).ReadAll())[1:]
	tr := trace{name: name, step: must(time.ParseDuration(rows[1][0] + "s"))}
	for _, row := range rows {
		tr.samples = append(tr.samples, must(strconv.ParseFloat(row[1], 64)))
	}
	return tr
}

func recordedTraces() []trace {
	return []trace{readTrace("worldcup98"), readTrace("aws_elb_nab"), readTrace("azure_llm_code"), readTrace("azure_llm_conv")}
}

// generator makes seeded traces of ten days.
type generator struct{ *rand.Rand }

func (generator) trace(name string, step time.Duration, rate func(minute float64) float64) trace {
	tr := trace{name: name, step: step}
	for at := time.Duration(0); at <= 10*day; at += step {
		tr.samples = append(tr.samples, max(0, rate(at.Minutes())))
	}
	return tr
}

// noise returns factors around 1 whose logarithm keeps a share of its last value.
func (g generator) noise(keep, deviation float64) func() float64 {
	var x float64
	return func() float64 {
		x = keep*x + deviation*math.Sqrt(1-keep*keep)*g.NormFloat64()
		return math.Exp(x)
	}
}

// bursts returns a level that jumps about once in so many calls, and then fades.
func (g generator) bursts(every int, keep float64) func() float64 {
	var x float64
	return func() float64 {
		if x *= keep; g.IntN(every) == 0 {
			x += g.ExpFloat64()
		}
		return x
	}
}

func daily(minute float64) float64 { return 1 - 0.6*math.Cos(2*math.Pi*minute/1440) }

// pulse is 1 for the first minutes of each period.
func pulse(minute, period, length float64) float64 {
	if math.Mod(minute, period) < length {
		return 1
	}
	return 0
}

// syntheticTraces were used, with the recorded ones, to choose the defaults.
func syntheticTraces(seed uint64) []trace { return append(noisyTraces(seed), shapedTraces(seed)...) }

func noisyTraces(seed uint64) []trace {
	g := generator{rand.New(rand.NewPCG(seed, 1))}
	calm, rough, walk, erratic, burst := g.noise(0.8, 0.03), g.noise(0.5, 0.25), g.noise(0.995, 0.5), g.noise(0.3, 0.6), g.bursts(120, 0.9)
	return []trace{
		g.trace("diurnal", time.Minute, func(m float64) float64 { return daily(m) * calm() }),
		g.trace("rough", time.Minute, func(m float64) float64 { return daily(m) * rough() }),
		g.trace("random-walk", time.Minute, func(float64) float64 { return walk() }),
		g.trace("erratic", 3*time.Minute, func(float64) float64 { return erratic() }),
		g.trace("bursts", time.Minute, func(float64) float64 { return calm() + burst() }),
		g.trace("hourly-spikes", time.Minute, func(m float64) float64 { return daily(m) * calm() * (1 + 1.5*pulse(m, 60, 4)) }),
	}
}

func shapedTraces(seed uint64) []trace {
	g := generator{rand.New(rand.NewPCG(seed, 2))}
	mild, jitter, swell, crowd := g.noise(0.6, 0.06), g.noise(0.4, 0.2), g.noise(0.9, 0.45), g.bursts(700, 0.98)
	plateau, arrived := 1.0, 0.0
	return []trace{
		g.trace("office", time.Minute, func(m float64) float64 {
			return mild() * (0.2 + pulse(m, 7*1440, 5*1440)*pulse(m+15*60, 1440, 8*60)*daily(m))
		}),
		g.trace("flash-crowds", time.Minute, func(m float64) float64 {
			arrived += (4*crowd() - arrived) / 6
			return mild() * (daily(m) + arrived)
		}),
		g.trace("plateaus", 2*time.Minute, func(float64) float64 {
			if g.IntN(25) == 0 {
				plateau = 0.3 + g.Float64()
			}
			return plateau
		}),
		g.trace("jitter", 10*time.Second, func(m float64) float64 { return daily(m) * jitter() }),
		g.trace("swell", 5*time.Minute, func(m float64) float64 { return daily(m) * swell() }),
		g.trace("waves", 30*time.Second, func(m float64) float64 { return mild() * (2 + math.Sin(m/7) + 0.5*math.Sin(m/31)) }),
	}
}

// heldOutTraces had no part in the search for the defaults' constants. Whoever tunes on them must write new ones.
func heldOutTraces(seed uint64) []trace {
	g := generator{rand.New(rand.NewPCG(seed, 3))}
	mild, fast, slow, gust, news := g.noise(0.7, 0.08), g.noise(0.5, 0.12), g.noise(0.99, 0.3), g.noise(0.5, 0.5), g.bursts(240, 0.96)
	return []trace{
		g.trace("two-peaks", time.Minute, func(m float64) float64 { return mild() * (daily(m) + daily(2*m)) * (1 + m/20000) }),
		g.trace("nightly-batch", time.Minute, func(m float64) float64 { return mild() * (daily(m) + 2*pulse(m+1320, 1440, 45)) }),
		g.trace("two-scales", 30*time.Second, func(m float64) float64 { return daily(m) * fast() * slow() }),
		g.trace("gusts", 4*time.Minute, func(m float64) float64 { return daily(m) * gust() }),
		g.trace("news", 2*time.Minute, func(m float64) float64 { return mild() * daily(m) * (1 + news()) }),
		g.trace("sawtooth", time.Minute, func(m float64) float64 { return mild() * (0.5 + math.Mod(m, 170)/170) }),
	}
}
