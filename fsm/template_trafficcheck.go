package fsm

import (
	"slices"
	"time"
)

// A health check decides whether an instance is replaced. The two checks of this file never do: the traffic check
// decides whether it gets traffic, and the catch-up check whether another member of its set may stop.

// CheckResult is the result of an instance's traffic check or catch-up check. It is empty if the instance has no such
// check, or is no longer active.
type CheckResult string

// The results of a check. A new instance begins as failing.
const (
	CheckPassing CheckResult = "passing"
	CheckFailing CheckResult = "failing"
)

// CheckFields returns the JSON names of the fields of a [Template] that hold a [HealthCheck].
func CheckFields() []string { return []string{"healthCheck", "trafficCheck", "catchUpCheck"} }

// CanServe reports whether the instance gets the requests that only it can serve, such as those for its shards. The
// proxy, the shard planner and the status all go by it. It ignores health, because an unhealthy instance may only be slow.
func (i *Instance) CanServe() bool {
	return i.State == Running && i.Traffic != CheckFailing && !i.Loading
}

// GetsTraffic reports whether the instance may get new requests, connections and shards: it can serve, and is healthy.
func (i *Instance) GetsTraffic() bool { return i.CanServe() && i.Health == Healthy }

func (i *Instance) servesAndPasses() bool { return i.Serves() && i.Traffic != CheckFailing }

// TrafficCheckOrDefault returns the template's traffic check with every default filled in. Its type is none if the
// template has no such check.
func (t *Template) TrafficCheckOrDefault() HealthCheck {
	return t.checkEvery(t.TrafficCheck, time.Second)
}

// CatchUpCheckOrDefault is like [Template.TrafficCheckOrDefault], for the catch-up check.
func (t *Template) CatchUpCheckOrDefault() HealthCheck {
	return t.checkEvery(t.CatchUpCheck, 2*time.Second)
}

// CheckedPorts returns the ports inside a container that its traffic check and its catch-up check name. The node reaches
// them only if it publishes them.
func (t *Template) CheckedPorts() (ports []int) {
	for _, check := range []HealthCheck{t.TrafficCheckOrDefault(), t.CatchUpCheckOrDefault()} {
		connects := slices.Contains([]string{CheckHTTP, CheckTCP, CheckGRPC}, check.Type)
		if t.Driver == DriverDocker && connects && check.Port != 0 {
			ports = append(ports, check.Port)
		}
	}
	return ports
}

// checkEvery fills in the defaults of a health check, but with another default interval and without a grace period.
func (t *Template) checkEvery(check *HealthCheck, interval time.Duration) HealthCheck {
	c := (&Template{HealthCheck: check, RejectsRedirects: t.RejectsRedirects}).CheckOrDefault()
	c.Grace = 0
	if check != nil && c.Type != CheckTTL {
		c.Interval = check.Interval.Or(interval)
	}
	return c
}

func (t *Template) validateTrafficChecks(f *fieldErrors) {
	const noGrace = "is for health checks only: this check never replaces an instance"
	if c := t.TrafficCheck; c != nil {
		c.validate(f, "trafficCheck")
		f.check(c.Grace == 0, "trafficCheck.grace", noGrace)

		sharesHeartbeats := c.Type == CheckTTL && t.CheckOrDefault().Type == CheckTTL
		f.check(!sharesHeartbeats, "trafficCheck.type", "cannot be ttl if the health check is: a heartbeat does not name its check")
	}

	if c := t.CatchUpCheck; c != nil {
		c.validate(f, "catchUpCheck")
		f.check(c.Grace == 0, "catchUpCheck.grace", noGrace)
		f.check(c.Type != CheckTTL, "catchUpCheck.type", "cannot be ttl; use http, tcp, grpc or exec")
	}
}

// initialResults returns the results of the traffic check and the catch-up check with which a release is launched.
func (s *State) initialResults(r Release) (traffic, catchUp CheckResult) {
	t, err := s.TemplateAt(r.Template, r.Version)
	if err != nil {
		return "", ""
	}

	if t.TrafficCheckOrDefault().Type != CheckNone {
		traffic = CheckFailing
	}
	if t.CatchUpCheckOrDefault().Type != CheckNone {
		catchUp = CheckFailing
	}
	return traffic, catchUp
}

// recordResults stores the results in a report, for the checks that a running instance has. A repeated result keeps
// TrafficSince, so that a restarted agent does not renew an old claim to serve.
func (i *Instance) recordResults(tx *Tx, r InstanceReport) {
	if i.State != Running {
		return
	}

	if i.Traffic.changesTo(r.Traffic) {
		i.Traffic = r.Traffic
		i.ClaimWaits = i.Traffic == CheckPassing && tx.mustClaimWait(i)
		if i.Traffic == CheckPassing {
			i.TrafficSince = tx.Meta.Time
		} else if tx.Level() >= LevelStateful {
			i.TrafficFailedAt = tx.Meta.Time
		}
	}
	if r.ConfirmsClaim {
		i.ClaimWaits = false
	}
	if i.CatchUp.changesTo(r.CatchUp) {
		i.CatchUp = r.CatchUp
	}
}

func (r CheckResult) changesTo(next CheckResult) bool {
	return r != "" && next != r && (next == CheckPassing || next == CheckFailing)
}
