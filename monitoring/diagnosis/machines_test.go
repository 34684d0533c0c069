package diagnosis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
)

const gib = 1 << 30

func calmMachine() client.MachineUsage {
	return client.MachineUsage{
		CPU: 1.7, CPUTotal: 2, MemoryBytes: 3 * gib, MemoryTotalBytes: 4 * gib, OpenFiles: 800, OpenFilesLimit: 1024,
		DockerDiskBytes: 980 * gib, DockerDiskTotalBytes: 1000 * gib,
	}
}

func TestPressureIsNamed(t *testing.T) {
	for code, strain := range map[string]func(*client.MachineUsage){
		"cpu_pressure":        func(u *client.MachineUsage) { u.CPU = 1.9 },
		"memory_pressure":     func(u *client.MachineUsage) { u.MemoryBytes = 4*gib - 100<<20 },
		"descriptor_pressure": func(u *client.MachineUsage) { u.OpenFiles = 900 },
		"docker_disk_low":     func(u *client.MachineUsage) { u.DockerDiskBytes = 995 * gib },
	} {
		c := newCluster(t)
		usage, began := calmMachine(), c.in.Now.Add(-time.Minute)
		strain(&usage)

		m := diagnosis.Machine{}.Observe(usage, began, time.Minute).Observe(usage, c.in.Now, time.Minute)
		c.in.Reports["n2"] = diagnosis.Report{At: c.in.Now, Machine: &m}
		if found := c.expect(code + " n2")[0]; found.Severity != client.SeverityWarning || !found.Since.Equal(began) {
			t.Errorf("got %+v", found)
		}

		c.in.Reports["n2"] = diagnosis.Report{At: c.in.Now.Add(-time.Minute), Machine: &m}
		c.expect()
		if !c.diagnose().Unknown(code, "n2") {
			t.Errorf("%s has ended with an old report", code)
		}
	}
}

// TestPressureMustLast has one character for each measurement, 10 s apart: # for a busy machine, or a reported pressure.
func TestPressureMustLast(t *testing.T) {
	for _, c := range []struct {
		after      time.Duration
		load, want string
	}{
		{30 * time.Second, "#####", "...##"},
		{30 * time.Second, "###.###.###", "..........."},
		{30 * time.Second, "####..#....", "...######.."},
		{30 * time.Second, "####...###", "...###...."},
		{0, "########", "........"},
	} {
		var m diagnosis.Machine
		var got strings.Builder
		for k, load := range c.load {
			usage := calmMachine()
			if load == '#' {
				usage.CPU = usage.CPUTotal
			}

			m = m.Observe(usage, time.Unix(int64(10*k), 0), c.after)
			got.WriteByte(".#"[len(m.Pressure)])
		}
		if got.String() != c.want {
			t.Errorf("after %s, %s gives %s, want %s", c.after, c.load, &got, c.want)
		}
	}
}

func TestClockSkew(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		ahead   [3]time.Duration
		call    time.Duration
		finding string
		message string
	}{
		"small differences":  {ahead: [3]time.Duration{0, s, -s}},
		"a slow call":        {ahead: [3]time.Duration{0, 20 * s, 0}, call: 30 * s},
		"one is ahead":       {ahead: [3]time.Duration{0, 40 * s, 0}, finding: "n2", message: "n2 is 40s ahead of that of node n3"},
		"one is behind":      {ahead: [3]time.Duration{0, 0, -time.Hour}, finding: "n3", message: "n3 is 60m behind that of node n1"},
		"the asker is wrong": {ahead: [3]time.Duration{0, 9 * s, 9 * s}, finding: "n1", message: "n1 is 9s behind"},
	} {
		t.Run(name, func(t *testing.T) {
			cl := newCluster(t)
			for k, node := range []string{"n1", "n2", "n3"} {
				r := diagnosis.Report{At: cl.in.Now, Clock: cl.in.Now.Add(c.ahead[k])}
				r.CompareClock(cl.in.Now, cl.in.Now.Add(c.call))
				cl.in.Reports[node] = r
			}

			if c.finding == "" {
				cl.expect()
				return
			}
			contains(t, cl.expect("clock_skew " + c.finding)[0].Message, c.message)
		})
	}
}

func TestSkewOfTwoClocks(t *testing.T) {
	c := newCluster(t)
	for node, ahead := range map[string]time.Duration{"n1": 0, "n3": -time.Hour} {
		c.in.Reports[node] = diagnosis.Report{At: c.in.Now, Clock: c.in.Now.Add(ahead), ClockAhead: ahead}
	}
	c.expect("clock_skew n3")
}

func TestClusterTimeAhead(t *testing.T) {
	c := newCluster(t)
	c.in.Reports = map[string]diagnosis.Report{}
	report := diagnosis.Report{At: c.in.Now, Clock: c.in.Now.Add(-2 * time.Hour)}

	c.in.Reports["n1"] = report
	c.expect() // one clock of three is no median

	c.in.Reports["n2"] = report
	message := c.expect("cluster_time_ahead")[0].Message
	contains(t, message, "is 2h ahead of the nodes' clocks")
	contains(t, message, "until "+c.in.Now.Add(18*time.Hour).UTC().Format("2006-01-02 15:04"))
}

func TestTokenExpiring(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		ttl, age time.Duration
		want     string
	}{
		{0, 900 * day, ""},
		{day, 23 * time.Hour, ""},
		{90 * day, 82 * day, ""},
		{90 * day, 84 * day, "an API token expires in 6d"},
		{90 * day, 90*day + 2*time.Hour, "an API token expired 2h ago"},
		{90 * day, 91 * day, ""},
		{4 * day, 2 * day, ""},
		{4 * day, 3 * day, "an API token expires in 24h"},
	} {
		cl := newCluster(t)
		cl.Must(fsm.CloseCluster{Key: make([]byte, 32)})
		cl.Must(fsm.CreateToken{Token: fsm.Token{Name: "pipeline", Role: fsm.RoleViewer, Hash: fsm.HashToken("secret")}, TTL: fsm.Duration(c.ttl)})
		cl.in.Now = cl.in.Now.Add(c.age)

		var got string
		for _, w := range cl.diagnose().Warnings {
			if w.Code == "token_expiring" {
				got = w.Message
			}
		}
		if got != c.want {
			t.Errorf("a token for %s after %s: got %q, want %q", c.ttl, c.age, got, c.want)
		}
	}
}
