package otel_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// patience bounds each wait; nothing depends on its length.
const patience = 2 * time.Minute

const fleetFile = `
{kind: template, name: shop, turns: true, handles: [tasks, groups], command: %q, environment: {%s: %q}, healthCheck: {type: tcp, timeout: 10s, grace: 5m}}
---
{kind: group, name: shop, template: shop, minSize: 2, maxSize: 2, service: {hosts: [shop.test], routeByShard: {key: 'path:1', durable: true}}}
---
{kind: group, name: billing, template: shop, minSize: 1, maxSize: 1, service: {hosts: [billing.test], routeByShard: {key: 'path:1', durable: true, senders: [shop]}}}
`

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// shop is three nodes with both groups.
type shop struct {
	t       *testing.T
	binary  string
	cluster *harness.Cluster
	node    *harness.Node
	// spans has the last one of each step.
	spans sync.Map
}

func startShop(t *testing.T) *shop {
	binary, err := harness.Binary(t.TempDir())
	must(t, err)
	s := &shop{t: t, binary: binary, cluster: harness.NewCluster(t)}
	program := s.installProgram()

	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var got span
		if err := json.NewDecoder(r.Body).Decode(&got); err == nil {
			s.spans.Store(got.Step, got)
		}
	}))
	t.Cleanup(collector.Close)

	s.node = s.cluster.StartNodes(binary, 3, "--open-api", "--allow", program)[0]
	s.await(func() error {
		out, err := s.run("", "api", "GET", "/v1/cluster")
		var cluster struct{ FeatureLevel int }
		if err != nil || json.Unmarshal([]byte(out), &cluster) != nil || cluster.FeatureLevel < 16 {
			return fmt.Errorf("the cluster cannot store traces yet: %s, %v", out, err)
		}
		return nil
	})

	_, err = s.run(fmt.Sprintf(fleetFile, program, collectorEnv, collector.URL), "apply", "-f", "-", "--wait="+patience.String())
	must(t, err)
	return s
}

// installProgram copies the test's binary to where the instances' user can run it.
func (s *shop) installProgram() (path string) {
	self, err := os.Executable()
	must(s.t, err)

	path = filepath.Join(s.cluster.Dir, "shop")
	must(s.t, exec.CommandContext(s.t.Context(), "install", self, path).Run())
	return path
}

func (s *shop) run(stdin string, args ...string) (string, error) {
	cmd := exec.CommandContext(s.t.Context(), s.binary, append([]string{"--endpoint", s.node.API()}, args...)...)
	cmd.Env, cmd.Stdin = s.cluster.Environment(), strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%v: %w: %s", args, err, out)
	}
	return string(out), nil
}

func (s *shop) await(try func() error) {
	s.t.Helper()
	must(s.t, s.node.Await(s.t.Context(), patience, try))
}

func (s *shop) checkOut(transport http.RoundTripper, order string) {
	s.t.Helper()
	request, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, "http://"+s.node.Traffic()+"/"+order, nil)
	must(s.t, err)
	request.Host, request.Close = "shop.test", true

	response, err := (&http.Client{Transport: transport, Timeout: patience}).Do(request)
	must(s.t, err)
	body, err := io.ReadAll(response.Body)
	must(s.t, err)
	must(s.t, response.Body.Close())
	if !strings.Contains(string(body), "paid") {
		s.t.Fatalf("status %d: %s", response.StatusCode, body)
	}
}

func (s *shop) spanOf(step string) span {
	s.t.Helper()
	s.await(func() error {
		if _, exists := s.spans.Load(step); !exists {
			return fmt.Errorf("there is no span of the %s", step)
		}
		return nil
	})

	got, _ := s.spans.Load(step)
	return got.(span)
}

// wantLogged waits until a group's access log has exactly some turns in a trace.
func (s *shop) wantLogged(group, traceID string, turns ...span) {
	s.t.Helper()
	s.await(func() error {
		log, err := s.run("", "logs", group, "--access", "--trace", traceID)
		if err != nil {
			return err
		}

		ofTurns := 0
		for _, turn := range turns {
			lines := strings.Count(log, fmt.Sprintf(" trace=%s turn=%s", traceID, turn.TurnID))
			if lines == 0 {
				return fmt.Errorf("the log of %s lacks %+v:\n%s", group, turn, log)
			}
			ofTurns += lines
		}
		if ofTurns != strings.Count(log, " POST ") {
			return fmt.Errorf("the log of %s has other requests too:\n%s", group, log)
		}
		return nil
	})
}

func TestACheckoutIsOneTrace(t *testing.T) {
	s := startShop(t)

	// Without a client's trace, the program's sampler still decides.
	s.checkOut(http.DefaultTransport, "plain")
	for _, step := range []string{"request plain", "task plain", "result plain", "message invoice-plain"} {
		if got := s.spanOf(step); got.ParentID != "" {
			t.Errorf("a trace was invented: %+v", got)
		}
	}

	recorder := tracetest.NewSpanRecorder()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
	s.checkOut(otelhttp.NewTransport(http.DefaultTransport, instrumented(provider)...), "order")
	client := recorder.Started()[0].SpanContext()
	traceID := client.TraceID().String()

	steps := []span{s.spanOf("request order"), s.spanOf("task order"), s.spanOf("result order"), s.spanOf("message invoice-order")}
	for _, got := range steps {
		if got.TraceID != traceID || got.ParentID != client.SpanID().String() {
			t.Errorf("%+v is no child of the client's span %s in the trace %s", got, client.SpanID(), traceID)
		}
	}
	if got := s.spanOf("message reminder-order"); got.ParentID != "" {
		t.Errorf("a delayed message continues a trace: %+v", got)
	}

	s.wantLogged("shop", traceID, steps[:3]...)
	s.wantLogged("billing", traceID, steps[3])
}
