package rpc_test

import (
	"context"
	"errors"
	"reflect"
	"testing"

	"github.com/pacelinehq/paceline/internal/rpc"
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
