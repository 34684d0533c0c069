package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/harness/nshost"
)

const swarmPort = 8080

// swarmOnHosts is three managers of Docker Swarm, with its default settings.
type swarmOnHosts struct {
	hosts         *nshost.Hosts
	imageID       string // for a name, Swarm would try to pull
	size, version int
	hasIPVS       bool
	hostOf        map[string]string // by the ID of its node
}

type swarmNode struct {
	ID            string
	Description   struct{ Hostname string }
	Status        struct{ State string }
	ManagerStatus struct {
		Leader       bool
		Reachability string
	}
}

type swarmService struct {
	Version      struct{ Index uint64 }
	UpdateStatus struct{ State string }
}

func (s *swarmOnHosts) form(ctx context.Context, imageID string) error {
	first := s.hosts.All[0]
	token, err := first.Run(ctx, // the default pool has the hosts' own addresses
		"docker swarm init --advertise-addr "+first.IP+" --default-addr-pool 10.20.0.0/16 >/dev/null\ndocker swarm join-token -q manager")
	if err != nil {
		return err
	}
	for _, m := range s.hosts.All[1:] {
		if _, err := m.Run(ctx, fmt.Sprintf("docker swarm join --advertise-addr %s --token %s %s:2377", m.IP, strings.TrimSpace(token), first.IP)); err != nil {
			return err
		}
	}

	err = harness.Poll(ctx, swarmDeadline, swarmPoll, func() error {
		_, err := s.leader(ctx, first)
		return err
	})
	if err != nil {
		return err
	}

	_, err = os.Stat("/proc/sys/net/ipv4/vs") // the engines have loaded the module by now, if there is one
	s.imageID, s.size, s.version, s.hasIPVS = imageID, smallService, 1, err == nil
	return callEngine(ctx, first, http.MethodPost, "/services/create", s.spec(), nil)
}

func (s *swarmOnHosts) trafficPort() (int, error) {
	return swarmPort, unless(s.hasIPVS, "this kernel has no IPVS, which Swarm's ingress needs: Swarm publishes no port, "+
		"its containers join no overlay network, and its failed requests are not measured")
}

func (*swarmOnHosts) coordinator() (pidFile, start string) { return "/run/docker.pid", "start-docker" }

func (s *swarmOnHosts) variable() string { return fmt.Sprint("VERSION=", s.version) }

func (s *swarmOnHosts) spec() map[string]any {
	type object = map[string]any
	check := object{"Test": []string{"CMD", "/app", "check"}, "Interval": checkInterval, "Timeout": checkTimeout, "Retries": checkFailures}
	spec := object{
		"Name": "web", "Mode": object{"Replicated": object{"Replicas": s.size}},
		"TaskTemplate": object{"ContainerSpec": object{"Image": s.imageID, "Env": []string{s.variable()}, "Healthcheck": check}},
	}
	if s.hasIPVS {
		spec["EndpointSpec"] = object{"Ports": []object{{"TargetPort": swarmPort, "PublishedPort": swarmPort}}}
	}
	return spec
}

// put stores the service's spec. A write of Swarm's own may come between the two requests.
func (s *swarmOnHosts) put(ctx context.Context, via *nshost.Host) error {
	return harness.Poll(ctx, attemptDeadline, retryPause, func() error {
		var service swarmService
		if err := callEngine(ctx, via, http.MethodGet, "/services/web", nil, &service); err != nil {
			return err
		}
		return callEngine(ctx, via, http.MethodPost, fmt.Sprint("/services/web/update?version=", service.Version.Index), s.spec(), nil)
	})
}

func (s *swarmOnHosts) resize(ctx context.Context, via *nshost.Host, size int) error {
	s.size = size
	return s.put(ctx, via)
}

func (s *swarmOnHosts) update(ctx context.Context, via *nshost.Host) error {
	s.version++
	return s.put(ctx, via)
}

// status counts tasks that run and are meant to. A task runs only once its container has passed a check.
func (s *swarmOnHosts) status(ctx context.Context, via *nshost.Host) (st serviceStatus, _ error) {
	var tasks []struct {
		ID, NodeID string
		Spec       struct{ ContainerSpec struct{ Env []string } }
		Status     struct{ State string }
	}
	err := callEngine(ctx, via, http.MethodGet, "/tasks?filters="+url.QueryEscape(`{"desired-state":["running"]}`), nil, &tasks)
	for _, t := range tasks {
		if t.Status.State == "running" {
			st.healthy = append(st.healthy, replica{id: t.ID, host: s.hostOf[t.NodeID], isOutdated: !slices.Contains(t.Spec.ContainerSpec.Env, s.variable())})
		}
	}
	if err != nil || len(st.healthy) != s.size {
		return st, err
	}

	var service swarmService
	err = callEngine(ctx, via, http.MethodGet, "/services/web", nil, &service)
	st.isRolledOut = s.version == 1 || service.UpdateStatus.State == "completed"
	return st, err
}

func (s *swarmOnHosts) leader(ctx context.Context, via *nshost.Host) (leader string, _ error) {
	var list []swarmNode
	err := callEngine(ctx, via, http.MethodGet, "/nodes", nil, &list)

	up := map[string]string{}
	for _, n := range list {
		if n.Status.State == "ready" && n.ManagerStatus.Reachability == "reachable" {
			up[n.ID] = n.Description.Hostname
		}
		if n.ManagerStatus.Leader {
			leader = n.Description.Hostname
		}
	}
	if len(up) != nodes {
		return "", errors.Join(err, fmt.Errorf("%d managers are ready and reachable", len(up)))
	}

	s.hostOf = up
	return leader, nil
}

func (s *swarmOnHosts) write(ctx context.Context, via *nshost.Host, name string) error {
	return callEngine(ctx, via, http.MethodPost, "/configs/create", map[string]any{"Name": name, "Data": []byte(name)}, nil)
}
