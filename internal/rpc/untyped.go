package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"sync"

	"github.com/pacelinehq/paceline/fsm"
)

// untyped does the work of a [Call], and decodes into pointers that the Call passes. It is not generic, because the binary
// would otherwise have a copy of its methods for each call.
type untyped Call[any, any]

// decodeRequest decodes body into request, and reports a failure with the call's own error if it has one.
func (c untyped) decodeRequest(body []byte, request any) error {
	err := decode(body, request)
	if err != nil && c.Malformed != nil {
		return c.Malformed(err)
	}
	return err
}

// ask implements [Call.Ask].
func (c untyped) ask(ctx context.Context, send Sender, node string, request, response any) error {
	body, err := encode(request)
	if err != nil {
		return err
	}

	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	body, err = send(ctx, node, c.Name, body)
	if err != nil {
		return err
	}
	return decode(body, response)
}

// askAll implements [Call.AskAll]. It decodes each node's response into a pointer from newResponse, and passes that to take.
func (c untyped) askAll(ctx context.Context, cluster Cluster, request any, newResponse func() any, take func(node string, response any) error) error {
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()

	var (
		mu       sync.Mutex
		problems []error
		wg       sync.WaitGroup
		slots    = make(chan struct{}, MaxPulls)
	)
	for name, row := range cluster.State().Nodes.All() {
		if row.State == fsm.NodeStateDown {
			continue
		}

		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			response := newResponse()
			err := c.ask(ctx, cluster.Call, name, request, response)

			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				err = take(name, response)
			}
			problems = append(problems, err)
		})
	}
	wg.Wait()
	return errors.Join(problems...)
}

func (c untyped) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.Timeout == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.Timeout)
}

func encode(value any) ([]byte, error) {
	switch value := value.(type) {
	case []byte:
		return value, nil
	case Text:
		return []byte(value), nil
	case None:
		return nil, nil
	case Done:
		return []byte("null"), nil
	}
	return json.Marshal(value)
}

func decode(body []byte, target any) error {
	switch target := target.(type) {
	case *[]byte:
		*target = body
	case *Text:
		*target = Text(body)
	case *None, *Done:
	default:
		return json.Unmarshal(body, target)
	}
	return nil
}
