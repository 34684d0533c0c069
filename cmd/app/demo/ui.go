package demo

import (
	"context"
	"fmt"
	"time"
)

// openUI shows the story in a browser, if that was asked for. It needs running nodes: they have the UI's files.
func (s *story) openUI(ctx context.Context) error {
	if s.serveUI == nil {
		s.say("watch in a browser at http://%s/ui/; the page keeps working if that node dies", s.fleet.agents[0].api)
		return nil
	}
	if err := s.serveUI(s.fleet.client, s.stage.routes()); err != nil {
		return err
	}
	s.watched = true
	return s.waitForButton("Start the application", "Three real nodes are running on this machine. Next, the demo deploys an application and sends it traffic.")(ctx)
}

// waitForButton returns a step that waits for the viewer, if there is one. The story's clock stands still, and its limit begins anew.
func (s *story) waitForButton(label, says string) func(context.Context) error {
	return func(ctx context.Context) error {
		if !s.watched {
			return nil
		}
		fmt.Fprintf(s.out, "         waiting for you to click %q in the browser\n", label)
		s.timeout.Stop()
		played := time.Since(s.began)
		if !s.stage.offer(ctx, label, says) {
			return context.Cause(ctx)
		}
		s.began = time.Now().Add(-played)
		s.timeout.Reset(limit)
		return nil
	}
}

// linger shows how the story has ended, and keeps the cluster until the viewer has seen enough.
func (s *story) linger(ctx context.Context, outcome error) {
	s.stage.edit(func(sc *scene) {
		if sc.Facts = s.facts; outcome != nil {
			sc.Problem = outcome.Error()
		}
	})
	_ = s.waitForButton("End the demo", "Feel free to explore the cluster. Ending the demo stops its nodes and instances.")(ctx) // Ctrl-C does the same
}
