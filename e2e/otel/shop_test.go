package otel_test

import (
	"bytes"
	"context"
	"encoding/json"
	"log"
	"net"
	"net/http"
	"os"
	"testing"

	"go.opentelemetry.io/contrib/instrumentation/net/http/otelhttp"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

// collectorEnv makes the test's binary the program of both groups, and names the URL for its spans.
const collectorEnv = "SHOP_COLLECTOR"

func TestMain(m *testing.M) {
	if url := os.Getenv(collectorEnv); url != "" {
		log.Fatal(serveShop(url))
	}
	os.Exit(m.Run())
}

// instrumented returns the options of the library's middleware, with the default sampler.
func instrumented(provider trace.TracerProvider) []otelhttp.Option {
	return []otelhttp.Option{otelhttp.WithTracerProvider(provider), otelhttp.WithPropagators(propagation.TraceContext{})}
}

// serveShop knows of traces only through that middleware.
func serveShop(collector string) error {
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter(collector)))
	mux := http.NewServeMux()
	mux.Handle("POST /", otelhttp.NewHandler(http.HandlerFunc(handleTurn), "turn", instrumented(provider)...))
	return http.ListenAndServe(net.JoinHostPort(os.Getenv("PACELINE_ADDRESS"), os.Getenv("PORT")), mux)
}

// handleTurn charges an order in a task. The result tells billing, responds to the client, and sets a reminder.
func handleTurn(w http.ResponseWriter, r *http.Request) {
	type object = map[string]any
	var turn struct {
		ID, Key, Kind string
		Values        struct{ Client string }
	}
	if err := json.NewDecoder(r.Body).Decode(&turn); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	trace.SpanFromContext(r.Context()).SetAttributes(attribute.String("step", turn.Kind+" "+turn.Key), attribute.String("turn", turn.ID))

	reply := object{}
	switch turn.Kind {
	case "request":
		reply = object{"values": object{"client": turn.ID}, "tasks": []object{{"body": "charge"}}, "defer": true}
	case "task":
		reply = object{"result": "paid"}
	case "result":
		reply["respond"] = []object{{"to": turn.Values.Client, "body": "paid"}}
		reply["send"] = []object{
			{"group": "billing", "to": "invoice-" + turn.Key, "body": "paid"},
			{"to": "reminder-" + turn.Key, "body": "rate it", "delay": 0.01},
		}
	}
	_ = json.NewEncoder(w).Encode(reply)
}

// span is what the test learns of one turn. ParentID is "" at the root of a trace.
type span struct{ Step, TurnID, TraceID, ParentID string }

// exporter posts spans to a URL.
type exporter string

func (e exporter) ExportSpans(_ context.Context, spans []sdktrace.ReadOnlySpan) error {
	for _, s := range spans {
		attributes := attribute.NewSet(s.Attributes()...)
		step, _ := attributes.Value("step")
		turn, _ := attributes.Value("turn")
		out := span{Step: step.AsString(), TurnID: turn.AsString(), TraceID: s.SpanContext().TraceID().String()}
		if s.Parent().IsValid() {
			out.ParentID = s.Parent().SpanID().String()
		}

		text, _ := json.Marshal(out) // it has only texts
		response, err := http.Post(string(e), "application/json", bytes.NewReader(text))
		if err != nil {
			return err
		}
		_ = response.Body.Close()
	}
	return nil
}

func (exporter) Shutdown(context.Context) error { return nil }
