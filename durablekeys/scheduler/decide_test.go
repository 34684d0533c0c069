package scheduler_test

import (
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys/scheduler"
)

func TestDecide(t *testing.T) {
	type situation = scheduler.Situation
	type work = scheduler.Work
	now := time.Unix(10, 0)
	earlier := &work{Sender: "earlier", Due: now.Add(-1), Since: now.Add(-1)}
	later := &work{Sender: "later", Due: now.Add(1), Since: now.Add(1)}
	a, b, c, d := work{Sender: "a"}, work{Sender: "b"}, work{Sender: "c"}, work{Sender: "d"}
	timedOut, suspect := work{Sender: "t", HasTimedOut: true}, work{Sender: "s", IsSuspect: true}

	for want, rows := range map[string]map[string]situation{
		"request": {
			"that came first":           {Limit: 4, Request: earlier},
			"after a backlog":           {Limit: 4, Request: later, Credit: -1},
			"beside work without slots": {Limit: 4, Request: later, Holders: []work{a, b, c, d}},
		},
		"message": {
			"that came first":                    {Limit: 4, Request: later},
			"of a backlog, alone":                {Limit: 4, Credit: -1},
			"in the last slot":                   {Limit: 4, Holders: []work{a, a, a}},
			"that has timed out":                 {Limit: 4, Message: timedOut, Holders: []work{a, a}},
			"that has timed out, in the last":    {Limit: 4, Message: timedOut, Holders: []work{a, b, c}},
			"that has timed out, in the only":    {Limit: 1, Message: timedOut},
			"beyond a share of one":              {Limit: 1, Message: work{MayExceed: true}, Holders: []work{a}},
			"that is the only suspect":           {Limit: 4, Message: suspect, Holders: []work{a}},
			"before later work that was passed":  {Limit: 4, Holders: []work{a, b, c}, Passed: later},
			"beside one sender's":                {Limit: 4, Holders: []work{a, a, a}, Passed: earlier},
			"beside one that has timed out":      {Limit: 4, Holders: []work{a, b, timedOut}, Passed: earlier},
			"if the passed work could not run":   {Limit: 4, Holders: []work{a, b, *earlier}, Passed: earlier},
			"beside the slot that is being kept": {Limit: 4, Holders: []work{a, b}, Passed: earlier},
		},
		"": {
			"a busy key":                     {Limit: 4, Request: earlier, IsBusy: true},
			"no slot":                        {Limit: 4, Holders: []work{a, b, c, d}},
			"the last slot, for a holder":    {Limit: 4, Message: a, Holders: []work{a, b, c}},
			"the last slot, after a timeout": {Limit: 4, Message: timedOut, Holders: []work{a, b, {HasTimedOut: true}}},
			"the same, beside one sender's":  {Limit: 4, Message: timedOut, Holders: []work{a, a, a}},
			"beyond a share of two":          {Limit: 2, Message: work{MayExceed: true}, Holders: []work{a, b}},
			"a second suspect":               {Limit: 4, Message: work{IsSuspect: true}, Holders: []work{suspect}},
			"a slot that is kept":            {Limit: 4, Holders: []work{a, b, c}, Passed: earlier},
			"the only slot, which is kept":   {Limit: 1, Passed: earlier},
		},
	} {
		for name, s := range rows {
			s.Message.Due, s.Message.Since = now, now
			if got := s.Decide(); got != want {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		}
	}
}
