package rpc_test

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/rpc"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// wantBytes sends a value as a request, has it returned as the response, and compares both bodies.
func wantBytes[T any](t *testing.T, value T, want string) {
	t.Helper()
	call := rpc.Call[T, T]{Name: "echo"}
	echo := call.Handler(func(_ context.Context, request T) (T, error) { return request, nil })

	send := func(ctx context.Context, node, method string, request []byte) ([]byte, error) {
		response, err := echo(ctx, request)
		if node != "n2" || method != "echo" || string(request) != want || string(response) != want {
			t.Errorf("%T: got %s on %s, %q -> %q; want echo on n2, and %q both ways", value, method, node, request, response, want)
		}
		return response, err
	}

	got, err := call.Ask(t.Context(), send, "n2", value)
	if err != nil || !reflect.DeepEqual(got, value) {
		t.Errorf("got %v, %v; want %v", got, err, value)
	}
}

func TestEncodings(t *testing.T) {
	wantBytes(t, []byte{0, '"'}, "\x00\"")
	wantBytes(t, rpc.Text("web"), "web")
	wantBytes(t, "web", `"web"`)
	wantBytes(t, rpc.None{}, "")
	wantBytes(t, rpc.Done{}, "null")
	wantBytes(t, struct{}{}, "{}")
	wantBytes(t, uint64(1<<63), "9223372036854775808")
	wantBytes(t, map[int]bool{7: true}, `{"7":true}`)
}

func TestMalformedRequestIsNotServed(t *testing.T) {
	handle := func(context.Context, int) (rpc.None, error) {
		t.Error("the request was served")
		return rpc.None{}, nil
	}

	call := rpc.Call[int, rpc.None]{Name: "count"}
	if _, err := call.Handler(handle)(t.Context(), []byte("x")); err == nil {
		t.Error("got no error, want the decoder's")
	}

	refusal := errors.New("malformed")
	call.Malformed = func(error) error { return refusal }
	if _, err := call.Handler(handle)(t.Context(), []byte("x")); !errors.Is(err, refusal) {
		t.Errorf("got %v, want %v", err, refusal)
	}
}

// mapCluster is a cluster whose nodes send fixed responses.
type mapCluster struct {
	*fsmtest.Cluster
	responses map[string]string
}

func (c mapCluster) Call(_ context.Context, node, _ string, _ []byte) ([]byte, error) {
	return []byte(c.responses[node]), nil
}

func TestGatherKeepsEachValidResponseApart(t *testing.T) {
	cluster := mapCluster{fsmtest.New(), map[string]string{"n1": `{"a":1}`, "n2": `{"b":2}`, "n3": `{"c":`}}
	for name := range cluster.responses {
		cluster.Node(fsm.Node{Name: name})
	}

	got := rpc.Call[rpc.None, map[string]int]{Name: "counts"}.Gather(t.Context(), cluster, rpc.None{})
	want := map[string]map[string]int{"n1": {"a": 1}, "n2": {"b": 2}}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
