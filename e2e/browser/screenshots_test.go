package browser_test

import (
	"bytes"
	"cmp"
	"context"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

var (
	screenshotsDir  = flag.String("screenshots", "", "directory for the pictures of TestScreenshots, TestChatStarter and TestFollowACreditToItsPayment")
	screenshotsLoad = flag.Duration("screenshots.load", 150*time.Second, "how long load fills the charts before the pictures are taken")
)

// screenshotPages are the addresses by the names of their pictures.
var screenshotPages = map[string]string{
	"traffic": "/ui/traffic", "keyspace": "/ui/keyspaces/carts?key=cart-7",
}

// TestScreenshots is `make screenshots`. It changes the shared cluster for good, so it runs alone.
func TestScreenshots(t *testing.T) {
	if *screenshotsDir == "" {
		t.Skip("make screenshots runs it")
	}
	if chromium() == "" {
		t.Fatal("needs Chromium; on Debian: apt-get install chromium")
	}
	t.Run("failover", captureFailover)

	n := newHome(t)
	n.connect(base)
	for _, command := range []string{
		"policy delete web load",
		"group update web --min 3 --max 10 --scale-on requests=25 --shrink-window 20s",
		"deploy api --command @sample --cpu 0.1 --memory 32 --bake 1s --min 4 --host api.example",
		"deploy checkout --command @sample --cpu 0.1 --memory 32 --bake 1s --min 3 --host checkout.example --sessions sticky",
		"keyspace create carts --shards 64",
		"keyspace create tenants --shards 16 --owners api",
	} {
		n.run(strings.Fields(command)...)
	}
	var load sync.WaitGroup
	t.Cleanup(load.Wait)
	proxy := netip.MustParseAddrPort(strings.TrimPrefix(base, "http://")).Port() + 80
	for host, l := range map[string]struct{ rate, ms float64 }{"www.example": {90, 6}, "api.example": {45, 2}, "checkout.example": {12, 25}} {
		load.Go(func() {
			swingLoad(t.Context(), l.rate, http.MethodGet, host, func() string {
				return fmt.Sprintf("http://127.0.0.1:%d/sleep?ms=%.0f", proxy+rand.N[uint16](3), l.ms*(1+rand.ExpFloat64()))
			})
		})
	}
	load.Go(func() {
		swingLoad(t.Context(), 30, http.MethodPut, "", func() string { // a few keys are hot
			return fmt.Sprintf("%s/v1/keyspaces/carts/keys/cart-%.0f", base, math.Pow(5000, rand.Float64()))
		})
	})
	<-time.After(*screenshotsLoad * 2 / 3)
	n.run("deploy", "web", "--env", "COLOUR=blue", "--canary", "25%,50%", "--canary-time", "5m", "--detach")
	<-time.After(*screenshotsLoad / 3)
	for name, path := range screenshotPages {
		t.Run(name, func(t *testing.T) {
			ctx := open(t, path, "light", 1280)
			must(t, chromedp.Do(ctx, chromedp.EmulateViewport(1280, 900)))
			<-time.After(6 * time.Second) // rates need a second reading
			drive(t, ctx, `document.activeElement.blur()`)
			saveScreenshot(t, ctx, filepath.Join(*screenshotsDir, "ui-"+name+".png"))
		})
	}
}

// captureFailover kills the leader of a cluster of its own.
func captureFailover(t *testing.T) {
	f := newFailover(t)
	emulateScheme(t, f.tab, "light")
	must(t, chromedp.Do(f.tab, chromedp.EmulateViewport(1280, 1080)))

	f.sendTraffic()
	sendToDurableKeys(t, f.cluster)
	f.cluster.run("cluster", "transfer-leadership", "n1")
	<-time.After(*screenshotsLoad / 2)
	drive(t, f.tab, `state.moves.list = []`)
	f.cluster.kill("n1")
	f.see("h1", "^Node n1 is down")
	<-time.After(10 * time.Second) // the replacements start

	drive(t, f.tab, `document.activeElement.blur()`)
	saveScreenshot(t, f.tab, filepath.Join(*screenshotsDir, "ui-failover.png"))
}

// sendToDurableKeys deploys a durable service, and counts in 500 of its keys until the test ends. The requests go to n2,
// which survives.
func sendToDurableKeys(t *testing.T, c *trio) {
	c.run("deploy", "counters", "--command", "@sample", "--host", "counters.example", "--shard-key", "path:2", "--durable",
		"--cpu", "0.1", "--memory", "32", "--min", "3", "--bake", "1s")

	var load sync.WaitGroup
	t.Cleanup(load.Wait)
	load.Go(func() {
		swingLoad(t.Context(), 40, http.MethodPost, "counters.example", func() string {
			return fmt.Sprintf("http://%s/counters/page-%d", c.procs["n2"].Traffic(), rand.N(500))
		})
	})
}

// swingLoad sends requests until ctx ends, at a rate that swings around a mean.
func swingLoad(ctx context.Context, mean float64, method, host string, url func() string) {
	c := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 32}}
	for began, due := time.Now(), time.Now(); ctx.Err() == nil; <-time.After(time.Until(due)) {
		rate := mean * (1 - 0.5*math.Cos(due.Sub(began).Seconds()/18))
		due = due.Add(time.Duration(float64(time.Second) / rate))
		req, err := http.NewRequestWithContext(ctx, method, url(), strings.NewReader(`{"items":3}`))
		if err != nil {
			panic(err)
		}
		req.Host = host
		go func() {
			if res, err := c.Do(req); err == nil { // the pictures show what has failed
				_, _ = io.Copy(io.Discard, res.Body)
				_ = res.Body.Close()
			}
		}()
	}
}

// saveScreenshot writes what the browser shows in 256 colours, which makes the file small.
func saveScreenshot(t *testing.T, ctx context.Context, file string) {
	t.Helper()
	shot, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
	must(t, err)
	full, err := png.Decode(bytes.NewReader(shot))
	must(t, err)
	pixels := map[color.Color]int{}
	for y := range full.Bounds().Dy() {
		for x := range full.Bounds().Dx() {
			pixels[full.At(x, y)]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(pixels), func(a, b color.Color) int { return cmp.Compare(pixels[b], pixels[a]) })
	var palette color.Palette
	taken := map[[3]uint32]bool{}
	for k, c := range colours { // the most frequent ones, then one of each shade: a small red mark must stay red
		r, g, b, _ := c.RGBA()
		if shade := [3]uint32{r >> 12, g >> 12, b >> 12}; k < 64 || !taken[shade] && len(palette) < 256 {
			palette, taken[shade] = append(palette, c), true
		}
	}
	small := image.NewPaletted(full.Bounds(), palette)
	draw.Draw(small, small.Rect, full, image.Point{}, draw.Src)
	var out bytes.Buffer
	must(t, (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&out, small))
	must(t, os.WriteFile(file, out.Bytes(), 0o644))
	t.Logf("%s: %d KB", file, out.Len()>>10)
}
