package demo

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
)

// why shows how the autoscaler explains the group's size.
func (s *story) why(ctx context.Context) error {
	return s.command(ctx, "requests", "group", "why", groupName)
}

// backtest gives the load of the story to models of other autoscalers, and leaves a page with the result.
func (s *story) backtest(ctx context.Context) (err error) {
	s.chapter("Replay the same load in a simulation, next to models of other autoscalers")
	if s.page == "" {
		file, err := os.CreateTemp("", "paceline-backtest-*.html")
		if err = cmp.Or(err, file.Close()); err != nil {
			return err
		}
		s.page = file.Name()
	}
	if s.page, err = filepath.Abs(s.page); err != nil {
		return err
	}
	s.fact("backtest report            %s", s.page)
	return s.command(ctx, "recorded sizes", "backtest", groupName, "--compare", "hpa,knative,aws", "--html", s.page)
}
