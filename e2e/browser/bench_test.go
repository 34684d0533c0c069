package browser_test

import (
	"context"
	_ "embed"
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/heapprofiler"
	"github.com/chromedp/cdproto/memory"
	"github.com/chromedp/cdproto/performance"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

//go:embed testdata/large.js
var largeCluster string

// timedPages are the addresses that BenchmarkUpdate draws.
var timedPages = []string{"/ui/", "/ui/groups/web", "/ui/nodes", "/ui/events", "/ui/traffic", "/ui/keyspaces", "/ui/keyspaces/carts?shard=0"}

// openLarge gives the overview of a made-up cluster of 50 nodes, 100 groups, 2,000 instances and 20 large keyspaces.
func openLarge(t testing.TB) context.Context {
	t.Helper()
	ctx := browser(t)
	onLoad(t, ctx, largeCluster)
	must(t, chromedp.Do(ctx, chromedp.EmulateViewport(1280, 800), chromedp.Navigate(base+"/ui/"), chromedp.WaitReady(".spark")))
	return ctx
}

// BenchmarkUpdate measures script, style and layout of an update that replaces an instance, and of a new step
// of traffic with new readings of the keyspaces.
// The thread's CPU time, a mean, depends less on other load than the median does.
func BenchmarkUpdate(b *testing.B) {
	const rounds = 50
	for _, path := range timedPages {
		b.Run(path[1:], func(b *testing.B) {
			ctx := openLarge(b)
			_, err := chromedp.Call(ctx, performance.Enable, performance.EnableParams{})
			must(b, err)
			drive(b, ctx, fmt.Sprintf(`await visit(%q, '.view')
			  const { addSteps } = await import('/ui/js/steps.js'), { now, setClock } = await import('/ui/js/words.js')
			  const readings = {
			    '/ui/keyspaces': state.keyspaces.slice(0, 12).flatMap(k => [k.name + '/status', k.name + '/load?limit=1']),
			    '/ui/keyspaces/carts': ['carts/status', 'carts/map?shard=0'],
			  }[location.pathname]?.map(rest => '/v1/keyspaces/' + rest) ?? []
			  window.rows = () => store.apply(large.next())
			  window.traffic = () => {
			    large.skip(5000); setClock(now() + 5000); addSteps(state.traffic, large.traffic(state.traffic.at.at(-1)))
			    if (location.pathname === '/ui/traffic') store.read('/v1/traffic/details').value = large.details()
			    for (const path of readings) store.read(path).value = large.ofKeyspace(path)
			  }
			  window.median = (n, update) => Array.from({ length: n }, () => {
			    const begun = performance.now()
			    update(); draw(); document.body.offsetHeight
			    return performance.now() - begun
			  }).sort((a, b) => a - b)[n >> 1]
			  traffic()
			  for (let i = 0; i < 500; i++) rows()
			  median(20, rows)`, path))
			for _, update := range []string{"rows", "traffic"} {
				before := threadMs(b, ctx)
				b.ReportMetric(eval[float64](b, ctx, fmt.Sprintf("median(%d, %s)", rounds, update)), "ms/"+update)
				b.ReportMetric((threadMs(b, ctx)-before)/rounds, "cpu-ms/"+update)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}

func threadMs(b *testing.B, ctx context.Context) float64 {
	all, err := chromedp.Call(ctx, performance.GetMetrics, cdp.Empty{})
	must(b, err)
	for _, m := range all.Metrics {
		if m.Name == "ThreadTime" {
			return 1000 * m.Value
		}
	}
	b.Fatal("the browser does not report ThreadTime")
	return 0
}

// BenchmarkHour replays an hour in which an instance is replaced each second, after ten minutes that fill the
// bounded lists. It draws twice for each minute, and fails if the heap or the document grows by a fifth.
func BenchmarkHour(b *testing.B) {
	for _, path := range []string{"/ui/", "/ui/events"} {
		b.Run(path[1:], func(b *testing.B) {
			ctx := openLarge(b)
			replay := func(minutes int, when string) (mib, nodes float64) {
				drive(b, ctx, fmt.Sprintf(`await visit(%q)
				  for (let s = 1; s <= %d * 60; s++) {
				    const update = large.next()
				    large.skip(1000)
				    large.send(update)
				    if (s %% 30) continue
				    await until('the update', () => link.index === update.events[0].index)
				    store.refresh()
				    await new Promise(requestAnimationFrame)
				  }`, path, minutes))
				_, err := chromedp.Call(ctx, heapprofiler.CollectGarbage, cdp.Empty{})
				must(b, err)
				heap, err := chromedp.Call(ctx, runtime.GetHeapUsage, cdp.Empty{})
				must(b, err)
				dom, err := chromedp.Call(ctx, memory.GetDOMCounters, cdp.Empty{})
				must(b, err)
				mib, nodes = heap.UsedSize/(1<<20), float64(dom.Nodes)
				b.ReportMetric(mib, "MiB-"+when)
				b.ReportMetric(nodes, "nodes-"+when)
				return mib, nodes
			}
			mib, nodes := replay(10, "before")
			if mibAfter, nodesAfter := replay(60, "after"); mibAfter > 1.2*mib || nodesAfter > 1.2*nodes {
				b.Errorf("the heap went from %.1f to %.1f MiB, the document from %.0f to %.0f nodes", mib, mibAfter, nodes, nodesAfter)
			}
			b.ReportMetric(0, "ns/op")
		})
	}
}
