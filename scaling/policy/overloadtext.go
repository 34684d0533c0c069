package policy

import (
	"fmt"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
	"github.com/pacelinehq/paceline/internal/text/phrase"
)

// overloadClampText explains a clamp of an overload; "" for any other.
func (d *decider) overloadClampText(c fsm.Clamp) string {
	switch c.Limit {
	case phrase.LimitCapacity:
		return fmt.Sprintf("the requests need %s at the measured capacity of %s each", format.Count(c.To, "instance"), amount("requests", rounded(d.learnedCapacity())))
	case phrase.LimitOverload:
		return fmt.Sprintf("no scale-in below %d during an overload", c.To)
	case phrase.LimitTrial:
		return fmt.Sprintf("requests keep waiting or timing out, so a trial with %d instances tests whether throughput rises", c.To)
	case phrase.LimitUndo:
		return d.undoneText()
	}
	return ""
}

// overloadText says what is being done about an overload; "" if there is none.
func (d *decider) overloadText() string {
	o := &d.Overload
	switch {
	case o.State == "":
		return ""
	case o.LastAt != d.At.Unix():
		return fmt.Sprintf("requests were waiting or timing out until %s ago", span(d.At.Sub(time.Unix(o.LastAt, 0)).Truncate(time.Second)))
	case d.ShardLimit != "" && o.State != fsm.OverloadTrial: // the limit has its own sentence
		return "requests are waiting or timing out"
	case o.State == fsm.OverloadUndone:
		return d.undoneText()
	case o.State == fsm.OverloadTrial && o.After.Seconds == 0:
		return fmt.Sprintf("throughput is %s; waiting for the instances of a trial to serve", throughputText(o.Before))
	case o.State == fsm.OverloadTrial:
		return fmt.Sprintf("measuring a trial: throughput was %s, and is %s", throughputText(o.Before), throughputText(o.After))
	}

	_, most := d.bounds()
	if d.Serving >= most {
		return fmt.Sprintf("requests are waiting or timing out, and the group is at its limit of %s", format.Count(most, "instance"))
	}
	if o.State == fsm.OverloadHelped && o.After.Seconds > 0 {
		return fmt.Sprintf("the trial helped: throughput was %s, and is %s", throughputText(o.Before), throughputText(o.After))
	}
	return "requests are waiting or timing out"
}

func (d *decider) undoneText() string {
	o := &d.Overload
	next := "next trial in " + d.until(time.Unix(o.RetryAt, 0))
	if d.At.Unix() >= o.RetryAt {
		return "the last trial was undone because more instances did not raise throughput"
	}

	cause := "elsewhere, such as a database"
	if leavesInstancesIdle(d.ShardLimit) {
		cause = "load that cannot move"
	} else if d.ShardLimit == fsm.LimitHotShard {
		cause = fmt.Sprintf("shard %d of keyspace %s", d.Shards.Busiest, d.Shards.Keyspace)
	}
	return fmt.Sprintf("trial undone: throughput was %s and %s, so the bottleneck is %s; %s", throughputText(o.Before), throughputText(o.After), cause, next)
}

func throughputText(m fsm.Throughput) string {
	return fmt.Sprintf("%s with %s", amount("requests", rounded(m.Rate)), format.Count(m.Serving, "instance"))
}

// capacityText says what an overload has taught; "" if nothing.
func (d *decider) capacityText() string {
	if d.learnedCapacity() >= d.statedCapacity() {
		return ""
	}

	text := fmt.Sprintf("under overload an instance handled %s", amount("requests", rounded(d.Capacity.Requests)))
	if stated := d.statedCapacity(); stated < maxTotal {
		text += ", not its target of " + number(rounded(stated))
	}
	return fmt.Sprintf("%s; it now counts as %s, which rises over time and doubles %s after the measurement",
		text, number(rounded(d.learnedCapacity())), span(d.Capacity.DoublesAfter.Std()))
}
