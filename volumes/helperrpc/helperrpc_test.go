package helperrpc_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/volumes/helperrpc"
)

type handlers = map[string]helperrpc.Handler

func listen(t *testing.T, own, other string, h handlers) *helperrpc.End {
	e, err := helperrpc.Listen(own, other, h)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(e.Close)
	return e
}

func TestErrorsKeepTheirIdentityAndKind(t *testing.T) {
	t.Chdir(t.TempDir())
	node := listen(t, "node", "helper", handlers{"fail": func(context.Context, []byte) ([]byte, error) { return nil, os.ErrDeadlineExceeded }})

	var helper atomic.Pointer[helperrpc.End]
	helper.Store(listen(t, "helper", "node", handlers{
		"ask back": func(ctx context.Context, _ []byte) ([]byte, error) {
			_, err := helper.Load().Call(ctx, "fail", nil)
			return nil, fmt.Errorf("pausing: %w", err)
		},
		"refuse": func(context.Context, []byte) ([]byte, error) {
			return nil, fsm.Errorf(fsm.Invalid, "file", "sda", "is a device").WithHint("delete it")
		},
	}))

	if _, err := node.Call(t.Context(), "ask back", nil); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the node's own error came back as %v", err)
	}
	_, err := node.Call(t.Context(), "refuse", nil)
	if refusal, is := errors.AsType[*fsm.Error](err); !is || fsm.KindOf(err) != fsm.Invalid || refusal.Hint != "delete it" {
		t.Errorf("got %#v", err)
	}

	helper.Load().Close()
	if _, err := node.Call(t.Context(), "refuse", nil); !errors.Is(err, helperrpc.ErrBroken) || fsm.KindOf(err) != fsm.Unavailable {
		t.Errorf("without the helper: %v", err)
	}
}

func TestACanceledCallWaitsForItsHandler(t *testing.T) {
	t.Chdir(t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())

	var hasReturned atomic.Bool
	node := listen(t, "node", "helper", nil)
	listen(t, "helper", "node", handlers{"write": func(ctx context.Context, _ []byte) ([]byte, error) {
		cancel()
		<-ctx.Done()
		hasReturned.Store(true)
		return nil, ctx.Err()
	}})

	if _, err := node.Call(ctx, "write", nil); !errors.Is(err, context.Canceled) || !hasReturned.Load() {
		t.Errorf("got %v; the handler has returned: %v", err, hasReturned.Load())
	}
}
