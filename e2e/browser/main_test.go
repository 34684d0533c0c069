package browser_test

import (
	"context"
	_ "embed"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	clog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	cpage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/pacelinehq/paceline/internal/testing/egress"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// patience bounds every wait of the tests; nothing depends on its length.
const patience = 2 * time.Minute

// base is the page of the first node of the cluster that the tests share.
var base string

// binary is the program under test.
var binary string

// chrome is the one browser process. Each test has a profile of its own in it.
var chrome context.Context

func TestMain(m *testing.M) {
	becomeChromium()
	os.Exit(run(m))
}

func run(m *testing.M) int {
	if chromium() == "" {
		return m.Run() // the tests say that they need it
	}
	dir, err := os.MkdirTemp("", "paceline-browser-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir) //nolint:errcheck // a temporary directory

	binary, err = harness.Binary(dir)
	if err != nil {
		panic(err)
	}
	defer startSharedCluster(dir)()

	launcher, env := chromiumLauncher()
	opts := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(launcher), chromedp.Env(env...), chromedp.NoSandbox, chromedp.DisableGPU, chromedp.IgnoreCertErrors)
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), opts...)
	defer cancel()
	chrome, cancel = chromedp.NewContext(ctx)
	defer cancel()
	if err := chromedp.Do(chrome, chromedp.Navigate("about:blank")); err != nil {
		panic(err)
	}
	prepare()
	return m.Run()
}

// startSharedCluster starts "paceline dev", and sets base.
func startSharedCluster(dir string) (stop func()) {
	ports, err := harness.ReserveBlock()
	if err != nil {
		panic(err)
	}

	outside := egress.Start()
	cmd := exec.Command(binary, "dev", "--port-base", fmt.Sprint(ports.Base))
	cmd.Env = append(harness.Environment(), outside.Environment()...)
	cmd.Stderr = os.Stderr
	dev, err := harness.Start(cmd, filepath.Join(dir, "dev.log"))
	if err != nil {
		panic(err)
	}

	base = fmt.Sprintf("http://127.0.0.1:%d", ports.Base)
	return func() {
		_ = dev.Stop(patience)
		outside.Close()
		ports.Release()
	}
}

// prepare waits for the cluster, and gives it a group that is large enough to be seen.
func prepare() {
	put("/v1/templates/web", `{"driver":"process","command":"@sample","resources":{"cpu":0.1,"memoryMiB":32}}`)
	put("/v1/groups/web", `{"template":"web","minSize":1,"maxSize":5,"desired":2,"service":{}}`)
	put("/v1/groups/web/policies/load", `{"type":"target","metric":"requests","target":100,"mode":"shadow"}`)
	put("/v1/groups/images", `{"template":"web","minSize":1,"maxSize":3}`)
}

func put(path, body string) { mustSucceed(http.MethodPut, base+path, body) }

// mustSucceed repeats a request until it succeeds.
func mustSucceed(method, url, body string) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for ctx.Err() == nil {
		req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
		if err != nil {
			panic(err)
		}
		req.Header.Set("Content-Type", "application/json")
		if res, err := http.DefaultClient.Do(req); err == nil {
			_ = res.Body.Close()
			if res.StatusCode < 300 {
				return
			}
		}
		<-tick.C
	}
	panic("the cluster did not take " + url)
}

func chromium() string {
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	return ""
}

// open gives a page of the shared cluster in a real browser.
func open(t *testing.T, path, scheme string, width int64) context.Context {
	t.Helper()
	ctx := browser(t)
	_, err := chromedp.Call(ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
	must(t, err)
	must(t, chromedp.Do(ctx, chromedp.EmulateViewport(width, 800), chromedp.Navigate(base+path), chromedp.WaitReady(".view")))
	return ctx
}

// browser gives an empty tab of a real browser, on which an exception, a breach of the
// policy and a request to elsewhere fail the test.
func browser(t testing.TB) context.Context {
	t.Helper()
	if chromium() == "" {
		t.Skip("needs the program chromium")
	}
	ctx, cancel := chromedp.NewContext(chrome, chromedp.WithNewBrowserContext())
	t.Cleanup(cancel)
	ctx, cancel = context.WithTimeout(ctx, 4*patience) // a test has many waits
	t.Cleanup(cancel)
	must(t, chromedp.Do(ctx, chromedp.Navigate("about:blank")))
	_, err := chromedp.Call(ctx, emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true})
	must(t, err)
	must(t, chromedp.Listen(ctx, func(ev any) {
		switch e := ev.(type) {
		case *runtime.EventExceptionThrown:
			t.Errorf("exception: %s %s", e.ExceptionDetails.Text, e.ExceptionDetails.Exception.Description)
		case *clog.EventEntryAdded:
			if strings.Contains(e.Entry.Text, "Content Security Policy") {
				t.Error(e.Entry.Text)
			}
		case *network.EventRequestWillBeSent:
			if !ownAddress.MatchString(e.Request.URL) {
				t.Errorf("request to %s", e.Request.URL)
			}
		}
	}))
	return ctx
}

var ownAddress = regexp.MustCompile(`^(blob:)?https?://(127\.0\.0\.1|localhost):`)

// onLoad has a script run in each new document of a tab, before the page's own.
func onLoad(t testing.TB, ctx context.Context, js string) {
	t.Helper()
	_, err := chromedp.Call(ctx, cpage.AddScriptToEvaluateOnNewDocument, cpage.AddScriptToEvaluateOnNewDocumentParams{Source: js})
	must(t, err)
}

//go:embed testdata/prelude.js
var prelude string

// drive runs statements in the page, after those of testdata/prelude.js, and gives the text that they return.
func drive(t testing.TB, ctx context.Context, js string) string {
	t.Helper()
	return eval[string](t, ctx, "(async () => {"+prelude+";"+js+"\nreturn ''})()")
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eval[T any](t testing.TB, ctx context.Context, js string) T {
	t.Helper()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](js, chromedp.EvalAwaitPromise))
	must(t, err)
	return v
}
