// Command tour takes one step of the tour at a node, through the generated client: tour STEP URL.
// TestTour generates the package api, and compiles this with it.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/e2e/openapi/testdata/api"
)

const (
	patience = 3 * time.Minute
	pause    = 300 * time.Millisecond
)

// tour is a client of one node.
type tour struct {
	*api.ClientWithResponses
	ctx context.Context
}

var steps = map[string]func(tour){
	"create":    tour.create,
	"scale-out": tour.scaleOut,
	"scale-in":  tour.scaleIn,
	"leader":    tour.printLeader,
	"state":     tour.printState,
	"others":    tour.others,
}

func main() {
	log.SetFlags(0)
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()

	client, err := api.NewClientWithResponses(os.Args[2], api.WithHTTPClient(retrying{}))
	check(err == nil, "%v", err)
	steps[os.Args[1]](tour{client, ctx})
}

func check(holds bool, format string, args ...any) {
	if !holds {
		log.Panicf(format, args...)
	}
}

// ok returns a response that was decoded, and whose status is a success.
func ok[R interface {
	StatusCode() int
	GetBody() []byte
}](response R, err error) R {
	check(err == nil, "%v", err)
	check(response.StatusCode()/100 == 2, "status %d: %s", response.StatusCode(), response.GetBody())
	return response
}

func (t tour) until(what string, holds func() bool) {
	for !holds() {
		check(t.ctx.Err() == nil, "waited in vain for %s", what)
		<-time.After(pause)
	}
}

// retrying sends a request again while there is no leader, as curl's --retry does.
type retrying struct{}

func (retrying) Do(r *http.Request) (*http.Response, error) {
	for {
		response, err := http.DefaultClient.Do(r)
		if err != nil || (response.StatusCode != http.StatusServiceUnavailable && response.StatusCode != http.StatusGatewayTimeout) {
			return response, err
		}
		text, _ := io.ReadAll(response.Body)
		_ = response.Body.Close()

		select {
		case <-r.Context().Done():
			return nil, errors.New(strings.TrimSpace(string(text)))
		case <-time.After(pause):
		}
		if r.GetBody != nil {
			if r.Body, err = r.GetBody(); err != nil {
				return nil, fmt.Errorf("cannot repeat the request: %w", err)
			}
		}
	}
}
