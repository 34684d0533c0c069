//go:build linux

package e2e_test

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness/nshost"
)

// probeLog collects the reports of testdata/probe from Docker engines, so it does not depend on what has started the containers.
type probeLog struct {
	mu sync.Mutex
	// reports is a set, because the log of a restarted container is read again from its beginning.
	reports map[probeReport]bool
}

// probeReport is a line of a probe's output, or with the key "start" the engine's event.
type probeReport struct {
	// source is PROJECT-SERVICE.
	source     string
	At         int64
	Key, Value string
}

// followProbes collects the reports of all probes that start on some hosts, until the test ends.
func followProbes(t *testing.T, hosts ...*nshost.Host) *probeLog {
	l := &probeLog{reports: map[probeReport]bool{}}
	var readers sync.WaitGroup
	t.Cleanup(readers.Wait)

	for _, m := range hosts {
		events, err := getFromEngine(t.Context(), m, "/events?filters="+url.QueryEscape(`{"event":["start"],"label":["probe"]}`))
		must(t, err)

		readers.Go(func() {
			defer events.Close()
			for decoder := json.NewDecoder(events); ; {
				var event containerEvent
				if decoder.Decode(&event) != nil {
					return
				}

				l.add(probeReport{source: event.source(), At: event.TimeNano, Key: "start"})
				readers.Go(func() {
					if err := l.follow(t.Context(), m, event); err != nil && t.Context().Err() == nil {
						t.Errorf("cannot read the log of %s: %v", event.source(), err)
					}
				})
			}
		})
	}
	return l
}

type containerEvent struct {
	TimeNano int64
	Actor    struct {
		ID         string
		Attributes map[string]string
	}
}

func (e containerEvent) source() string {
	labels := e.Actor.Attributes
	return cmp.Or(labels["paceline.group"], labels["com.docker.compose.project"]+"-"+labels["com.docker.compose.service"])
}

func getFromEngine(ctx context.Context, m *nshost.Host, path string) (io.ReadCloser, error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", m.Path("/run/docker.sock"))
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://docker"+path, nil)
	if err != nil {
		return nil, err
	}

	res, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		body, _ := readAll(res.Body, nil) // the status is enough
		return nil, fmt.Errorf("%s: %s: %s", path, res.Status, body)
	}
	return res.Body, nil
}

// follow reads a container's output until it exits. The engine sends each line as a frame with its length.
func (l *probeLog) follow(ctx context.Context, m *nshost.Host, start containerEvent) error {
	frames, err := getFromEngine(ctx, m, "/containers/"+start.Actor.ID+"/logs?follow=1&stdout=1&stderr=1")
	if err != nil {
		return err
	}
	defer frames.Close()

	var header struct{ Stream, Length uint32 }
	for binary.Read(frames, binary.BigEndian, &header) == nil {
		line := make([]byte, header.Length)
		if _, err := io.ReadFull(frames, line); err != nil {
			return err
		}

		report := probeReport{source: start.source()}
		if json.Unmarshal(line, &report) != nil {
			return fmt.Errorf("the probe has failed: %s", line)
		}
		l.add(report)
	}
	return nil
}

func (l *probeLog) add(report probeReport) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reports[report] = true
}

// since returns the reports of a project from a time on, in order.
func (l *probeLog) since(project string, began time.Time) []probeReport {
	l.mu.Lock()
	defer l.mu.Unlock()

	var reports []probeReport
	for report := range l.reports {
		if strings.HasPrefix(report.source, project+"-") && report.At >= began.UnixNano() {
			reports = append(reports, report)
		}
	}
	slices.SortFunc(reports, func(a, b probeReport) int { return cmp.Compare(a.At, b.At) })
	return reports
}

// facts are what a step has caused on one platform. Most keys are "SERVICE KEY".
type facts map[string]string

// unfinishedFact names the services of which a container has started, and not yet performed all its steps.
const unfinishedFact = "unfinished"

func (f facts) value(key string) string {
	if value, exists := f[key]; exists {
		return value
	}
	return "none"
}

// observe returns the facts of a step. If the containers of a service disagree, a fact has all their values.
func (l *probeLog) observe(project string, began time.Time, command commandResult) facts {
	f := facts{"command": "succeeds"}
	if command.err != nil {
		f["command"] = "fails"
	}

	starts, finishes, values := map[string]int{}, map[string]int{}, map[string][]string{}
	for _, report := range l.since(project, began) {
		service := strings.TrimPrefix(report.source, project+"-")
		switch key := service + " " + report.Key; report.Key {
		case "start":
			starts[service]++
		case "done":
			finishes[service]++
		case "mark":
			f["order"] = strings.TrimSpace(f["order"] + " " + report.Value)
		default:
			values[key] = append(values[key], report.Value)
		}
	}

	for key, list := range values {
		slices.Sort(list)
		f[key] = strings.Join(slices.Compact(list), " | ")
	}
	for _, service := range slices.Sorted(maps.Keys(starts)) {
		f[service+" starts"] = strconv.Itoa(starts[service])
		if finishes[service] < starts[service] {
			f[unfinishedFact] += service + " "
		}
	}
	return f
}
