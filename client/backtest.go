package client

import (
	"context"
	"net/http"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// BacktestTimeout is how long a node works on one backtest or advice.
const BacktestTimeout = 2 * time.Minute

// BacktestInput chooses the load of a backtest, and the model that it is played against.
type BacktestInput struct {
	// Days is how much of the newest history is played; 7 by default.
	Days float64 `json:"days,omitempty"`
	// Metric is the one whose sum is the load; by default that of the policies.
	Metric string        `json:"metric,omitempty"`
	Model  BacktestModel `json:"model,omitzero"`
}

// BacktestModel has the parameters of the simulated group. An answer has the defaults filled in.
type BacktestModel struct {
	// Capacity is how much of the metric one instance is stated to carry; by default the policies' target.
	Capacity *float64 `json:"capacity,omitempty"`
	// Carries is the percentage of the capacity that an instance really carries; 100 by default.
	Carries *float64 `json:"carries,omitempty"`
	// Price is that of an instance for an hour; by default the template's.
	Price *float64 `json:"price,omitempty"`
	// Startup is the time from launch to serving; by default the measured one, or 1m.
	Startup *fsm.Duration `json:"startup,omitempty"`
	// Drain is how long a removed instance is still paid for; 30s by default.
	Drain *fsm.Duration `json:"drain,omitempty"`
	// ServiceTime is how long a request takes when none waits; 100ms by default.
	ServiceTime *fsm.Duration `json:"serviceTime,omitempty"`
	// Objective is the time after which an answer is a violation; 500ms by default.
	Objective *fsm.Duration `json:"objective,omitempty"`
	// QueueTimeout is the wait after which a request is dropped; 10s by default.
	QueueTimeout *fsm.Duration `json:"queueTimeout,omitempty"`
	// MinSize and MaxSize are by default the group's.
	MinSize *int `json:"minSize,omitempty"`
	MaxSize *int `json:"maxSize,omitempty"`
	// PeerTarget is the percentage of the capacity that models of other autoscalers aim at; 70 by default.
	PeerTarget *float64 `json:"peerTarget,omitempty"`
	// Warmup is the beginning of the load, which policies learn from and which is not scored.
	Warmup fsm.Duration `json:"warmup,omitzero"`
	// Shape is "steps" (the default) to hold each sample, or "lines" to join them.
	Shape string `json:"shape,omitempty"`
	// Scatter adds the randomness of real arrivals to each second.
	Scatter bool `json:"scatter,omitempty"`
}

// BacktestRequest asks how a group would have done on its recorded load.
type BacktestRequest struct {
	Input BacktestInput `json:"input,omitzero"`
	// With are changes to try together, such as "ahead=on", "load.target=80" or "shrink.window=10m".
	With []string `json:"with,omitempty"`
	// Compare names models of other autoscalers, such as "hpa", or "foresight".
	Compare []string `json:"compare,omitempty"`
	// Points is about how many points each timeline has, up to 2000; 0 for no timelines.
	Points int `json:"points,omitempty"`
}

// Backtest says how several ways to size a group did on the same load.
type Backtest struct {
	Group string `json:"group"`
	// Metric is the one whose sum was the load.
	Metric string `json:"metric"`
	// From and To bound the time that was scored.
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Scored is that time without the long gaps.
	Scored fsm.Duration  `json:"scored"`
	Model  BacktestModel `json:"model"`
	// Runs are the rows of the table.
	Runs []BacktestRun `json:"runs"`
	// Notes name what limits the result, such as gaps and policies that were left out.
	Notes []string `json:"notes,omitempty"`
}

// The kinds of a [BacktestRun].
const (
	RunRecorded = "recorded"
	RunCurrent  = "current"
	RunChanged  = "changed"
	RunModel    = "model"
)

// BacktestRun is the result of one way to size the group.
type BacktestRun struct {
	Name string `json:"name"`
	// Kind is "recorded" sizes, "current" or "changed" settings, or the "model" of another autoscaler.
	Kind string `json:"kind"`
	// Policies describes those that were applied.
	Policies []string `json:"policies,omitempty"`
	// InstanceHours counts starting, serving and draining instances.
	InstanceHours float64 `json:"instanceHours"`
	// Cost is missing without a price.
	Cost *float64 `json:"cost,omitempty"`
	// AboveCapacity is the percentage of the time in which the load exceeded the serving instances' capacity.
	AboveCapacity float64 `json:"aboveCapacity"`
	// Violations is the percentage of the load that was answered late or dropped.
	Violations float64 `json:"violations"`
	// Changes counts changes of size, Turns those that reversed one of the last 10 minutes.
	Changes int `json:"changes"`
	Turns   int `json:"turns"`
	// Timeline has the points in order. Long gaps have none.
	Timeline []BacktestPoint `json:"timeline,omitempty"`
}

// BacktestPoint has the means of a part of a run.
type BacktestPoint struct {
	// From and To bound the part.
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
	// Need is the load divided by the capacity of an instance.
	Need float64 `json:"need"`
	// Supply is the number of serving instances.
	Supply float64 `json:"supply"`
	// Violations is a percentage of the load.
	Violations float64 `json:"violations,omitempty"`
}

// AdviceRequest asks for the settings that did best on a group's recorded load.
type AdviceRequest struct {
	Input BacktestInput `json:"input,omitzero"`
	// Above is the percentage of the time that the load may be above capacity; 1 by default.
	Above *float64 `json:"above,omitempty"`
}

// Advice proposes settings for a group.
type Advice struct {
	// Summary tells the trade-off, or why nothing is proposed.
	Summary string `json:"summary"`
	// With are the proposed changes, as a backtest takes them.
	With []string `json:"with,omitempty"`
	// Commands apply them.
	Commands []string `json:"commands,omitempty"`
	// Backtest has the current settings and, if there are any, the proposed ones.
	Backtest Backtest `json:"backtest"`
}

// Backtest plays a group's recorded load against its policies. It changes nothing.
func (c *Client) Backtest(ctx context.Context, group string, req BacktestRequest, opts ...Option) (*Backtest, error) {
	return send[Backtest](ctx, c, http.MethodPost, path("groups", group, "backtest"), req, append(opts, c.awaitBacktest))
}

// Advise searches for better settings on a group's recorded load. It changes nothing.
func (c *Client) Advise(ctx context.Context, group string, req AdviceRequest, opts ...Option) (*Advice, error) {
	return send[Advice](ctx, c, http.MethodPost, path("groups", group, "advice"), req, append(opts, c.awaitBacktest))
}

// awaitBacktest extends the default timeout, but not one that the caller has set.
func (c *Client) awaitBacktest(r *request) {
	if !c.patient {
		r.blocking = BacktestTimeout
	}
}
