package fsm_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestAcceptsStatus(t *testing.T) {
	for _, c := range []struct {
		statuses          []string
		accepted, refused []int
	}{
		{nil, []int{200, 204, 301, 399}, []int{0, 101, 199, 400, 503}},
		{[]string{"204"}, []int{204}, []int{200, 205}},
		{[]string{"200-299", "401"}, []int{200, 299, 401}, []int{199, 300, 400, 402}},
		{[]string{"2xx", "299-200", "", "+200"}, nil, []int{0, 200, 250}},
	} {
		check := fsm.HealthCheck{Type: fsm.CheckHTTP, Statuses: c.statuses}
		for _, code := range c.accepted {
			if !check.AcceptsStatus(code) {
				t.Errorf("%q refuses %d", c.statuses, code)
			}
		}
		for _, code := range c.refused {
			if check.AcceptsStatus(code) {
				t.Errorf("%q accepts %d", c.statuses, code)
			}
		}
	}
}

func TestRedirectsFailOnlyInNewTemplates(t *testing.T) {
	put := func(name, path string, claim bool) fsm.PutTemplate {
		check := &fsm.HealthCheck{Type: fsm.CheckHTTP, Path: path}
		return fsm.PutTemplate{Template: fsm.Template{Name: name, Driver: "process", Command: fsm.SampleCommand,
			HealthCheck: check, TrafficCheck: check, CatchUpCheck: check, RejectsRedirects: claim}}
	}
	lenient := put("lenient", "/", false)
	lenient.Template.HealthCheck.Statuses = []string{"200-399"}

	h := &holder{t: t, m: fsm.NewMachine()}
	h.must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.LevelDefaults - 1}, put("old", "/", false))
	h.must(fsm.RaiseLevel{To: fsm.LevelDefaults})
	h.must(put("old", "/next", true), put("new", "/", false), put("new", "/next", false), put("new", "/next", false), lenient)

	for name, passes := range map[string]bool{"old": true, "new": false, "lenient": true} {
		stored, _ := h.m.State().Templates.Get(name)
		for _, check := range []fsm.HealthCheck{stored.CheckOrDefault(), stored.TrafficCheckOrDefault(), stored.CatchUpCheckOrDefault()} {
			if check.AcceptsStatus(302) != passes || !check.AcceptsStatus(204) {
				t.Errorf("template %s accepts %v", name, check.Statuses)
			}
		}
		if stored.Version > 2 {
			t.Errorf("the same description of template %s has made version %d", name, stored.Version)
		}
	}
}
