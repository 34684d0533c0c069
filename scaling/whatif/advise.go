package whatif

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/scaling/policy"
)

const (
	// adviceNeeds is the least history for advice: less has not seen both day and night.
	adviceNeeds = 24 * time.Hour
	// A change must save this share of the instance-hours, or of the time above capacity.
	worthSaving, worthRelief = 0.02, 0.2
)

// option is a change that advice may propose.
type option struct{ with, commands []string }

func (o option) and(other option) option {
	return option{slices.Concat(o.with, other.with), slices.Concat(o.commands, other.commands)}
}

// Advise searches for the cheapest settings that keep the time above capacity within a goal.
// It turns one knob after the other, and keeps each at its best position.
func Advise(ctx context.Context, subject Subject, req client.AdviceRequest) (*client.Advice, error) {
	goal := fill(&req.Above, 1)
	if !(goal > 0 && goal <= 50) {
		return nil, invalid("the time above capacity must be greater than 0 and at most 50 percent, not %v", goal)
	}
	s, err := newStudy(subject, req.Input, 0)
	if err != nil {
		return nil, err
	}
	current, err := s.try(ctx, nil)
	if err != nil {
		return nil, err
	}
	s.report.Runs = []client.BacktestRun{current}
	advice := &client.Advice{Backtest: s.report}
	if scored := s.report.Scored.Std(); scored < adviceNeeds {
		advice.Summary = fmt.Sprintf("Not enough history for a recommendation: %s of load is recorded, and a full day is required.", format.Span(scored))
		return advice, nil
	}
	best, chosen, tried := current, option{}, 0
	for _, knob := range [][]option{s.trackOptions(req.Input.Model.Capacity != nil), s.forecastOptions(),
		s.shrinkOptions("window", "2m", "5m", "10m", "15m", "30m", "1h"), s.shrinkOptions("tolerance", "0%", "10%", "25%")} {
		before := chosen
		for _, o := range knob {
			o = before.and(o)
			run, err := s.try(ctx, o.with)
			if err != nil {
				return nil, err
			}
			if tried++; s.isCalm(run, current) && isBetter(run, best, goal) {
				best, chosen = run, o
			}
		}
	}
	advice.With, advice.Commands = chosen.with, chosen.commands
	advice.Summary = fmt.Sprintf("Keep the current settings: none of the %d alternatives did clearly better.", tried)
	if len(chosen.with) > 0 {
		advice.Backtest.Runs = append(advice.Backtest.Runs, best)
		advice.Summary = fmt.Sprintf("The best of %d alternatives %s.", tried, tradeOff(best, current))
	}
	if best.AboveCapacity > goal {
		advice.Summary += fmt.Sprintf(" That misses the goal of at most %v%% of the time above capacity; a faster startup or a larger minimum or maximum size may help.", goal)
	}
	return advice, nil
}

// isCalm reports whether a run turns at most half as often again as the current settings, or once in two hours.
func (s *study) isCalm(run, current client.BacktestRun) bool {
	return float64(run.Turns) <= max(1.5*float64(current.Turns), s.report.Scored.Std().Hours()/2)
}

// isBetter reports whether a run is clearly better than another. The goal comes before the cost.
func isBetter(run, than client.BacktestRun, goal float64) bool {
	if run.AboveCapacity <= max(goal, than.AboveCapacity) && run.InstanceHours < than.InstanceHours*(1-worthSaving) {
		return true
	}
	return than.AboveCapacity > goal && run.AboveCapacity <= max(goal, than.AboveCapacity*(1-worthRelief))
}

func tradeOff(best, current client.BacktestRun) string {
	change, word := best.InstanceHours/max(current.InstanceHours, 1e-9)-1, "more"
	if change < 0 {
		word = "fewer"
	}
	return fmt.Sprintf("needs %s %s instance-hours, and is above capacity %s of the time instead of %s",
		Percent(100*math.Abs(change)), word, Percent(best.AboveCapacity), Percent(current.AboveCapacity))
}

// trackOptions replaces step policies by a target policy, or varies the targets. It varies them only against
// a capacity that the user has named: else the new target would be the next advice's capacity, and sink for ever.
func (s *study) trackOptions(capacityIsNamed bool) (options []option) {
	var tracking []*fsm.Policy
	replace := s.create("load", fsm.PolicyTarget)
	for _, p := range s.Basis.Policies {
		switch {
		case !p.On() || p.Metric != s.Metric:
		case p.TracksLoad():
			tracking = append(tracking, p)
		default:
			replace = replace.and(s.update(p.Name, "mode", "off"))
		}
	}
	if len(tracking) == 0 {
		return []option{replace}
	}
	if !capacityIsNamed {
		return nil
	}
	for _, share := range []float64{1, 0.9, 0.8, 0.7} {
		var o option
		for _, p := range tracking {
			o = o.and(s.update(p.Name, "target", fmt.Sprint(policy.Round(share*s.model.Capacity))))
		}
		options = append(options, o)
	}
	return options
}

// forecastOptions varies the promise of a predictive policy, which it adds or switches on if necessary.
func (s *study) forecastOptions() (options []option) {
	at := slices.IndexFunc(s.Basis.Policies, func(p *fsm.Policy) bool { return p.Type == fsm.PolicyPredictive && p.Metric == s.Metric })
	for _, above := range []string{"25%", "5%", "1%"} {
		switch {
		case at < 0:
			options = append(options, s.create("ahead", fsm.PolicyPredictive, "above", above))
		case s.Basis.Policies[at].On():
			options = append(options, s.update(s.Basis.Policies[at].Name, "above", above))
		default:
			options = append(options, s.update(s.Basis.Policies[at].Name, "mode", "on", "above", above))
		}
	}
	return options
}

func (s *study) shrinkOptions(setting string, values ...string) (options []option) {
	for _, v := range values {
		options = append(options, option{
			[]string{"shrink." + setting + "=" + v}, []string{fmt.Sprintf("paceline group update %s --shrink-%s %s", s.Group, setting, v)},
		})
	}
	return options
}

// update changes a policy; pairs are settings and their values.
func (s *study) update(name string, pairs ...string) option {
	return s.policyOption("update", name, pairs)
}

// create adds a policy on the study's metric, under a name that is free.
func (s *study) create(name string, kind fsm.PolicyType, pairs ...string) option {
	for n, stem := 2, name; policyNamed(&s.Basis, name) != nil; n++ {
		name = fmt.Sprint(stem, n)
	}
	o := s.policyOption("create", name, append([]string{"type", string(kind)}, pairs...))
	o.commands[0] += fmt.Sprintf(" --metric %s --target %v", s.Metric, s.model.Capacity)
	return o
}

func (s *study) policyOption(verb, name string, pairs []string) option {
	var with []string
	words := []string{"paceline policy", verb, s.Group, name}
	for pair := range slices.Chunk(pairs, 2) {
		with, words = append(with, name+"."+pair[0]+"="+pair[1]), append(words, "--"+pair[0], pair[1])
	}
	return option{with, []string{strings.Join(words, " ")}}
}
