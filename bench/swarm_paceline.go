package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strconv"

	"github.com/pacelinehq/paceline/internal/testing/harness/nshost"
)

// pacelineOnHosts is a secured cluster of three voters, formed by hand as docs/install.md says.
type pacelineOnHosts struct {
	hosts         *nshost.Hosts
	size, version int
}

func (p *pacelineOnHosts) call(ctx context.Context, via *nshost.Host, method, path string, body, into any) error {
	return callAPI(ctx, clientIn(via.InNetwork), "127.0.0.1:7700", method, path, body, into)
}

func (p *pacelineOnHosts) form(ctx context.Context, _ string) error {
	const script = `usermod -aG docker paceline
		printf 'PACELINE_%%s\n' ADVERTISE=%s DOCKER=true DOCKER_ALLOW_IMAGE=bench/ OPEN_API=on %s >/etc/paceline/paceline.env
		systemctl enable --now paceline
		`
	first := p.hosts.All[0]
	out, err := first.Run(ctx, fmt.Sprintf(script, first.IP, "")+"paceline node invite --uses 2")
	if err != nil {
		return err
	}

	invitation := regexp.MustCompile(`plj1-\S+`).FindString(out)
	for _, m := range p.hosts.All[1:] {
		if _, err := m.Run(ctx, fmt.Sprintf(script, m.IP, "JOIN="+invitation)); err != nil {
			return err
		}
	}

	p.size = smallService
	return p.update(ctx, first)
}

func (*pacelineOnHosts) trafficPort() (int, error) { return 7780, nil }

func (*pacelineOnHosts) coordinator() (pidFile, start string) {
	return "/run/node.pid", "systemctl restart paceline"
}

// resize sets both limits too, so that an update has only its surge.
func (p *pacelineOnHosts) resize(ctx context.Context, via *nshost.Host, size int) error {
	p.size = size
	return p.call(ctx, via, http.MethodPut, "/v1/groups/web", map[string]any{
		"template": "web", "version": p.version, "minSize": size, "maxSize": max(size, 1), "desired": size, "service": map[string]any{},
	}, nil)
}

func (p *pacelineOnHosts) update(ctx context.Context, via *nshost.Host) error {
	p.version++
	err := p.call(ctx, via, http.MethodPut, "/v1/templates/web", map[string]any{
		"driver": "docker", "image": appImage, "environment": map[string]string{"VERSION": strconv.Itoa(p.version)},
		"healthCheck": map[string]any{
			"type": "http", "path": "/", "interval": checkInterval.String(), "timeout": checkTimeout.String(), "fall": checkFailures,
		},
	}, nil)
	if err != nil {
		return err
	}
	return p.resize(ctx, via, p.size)
}

func (p *pacelineOnHosts) status(ctx context.Context, via *nshost.Host) (s serviceStatus, _ error) {
	var group struct {
		Rollout struct {
			State string
			To    struct{ Version int }
		}
		Instances []struct {
			ID, Node, State, Health string
			Version                 int
		}
	}
	err := p.call(ctx, via, http.MethodGet, "/v1/groups/web/status", nil, &group)

	s.isRolledOut = group.Rollout.State == "succeeded" && group.Rollout.To.Version == p.version
	for _, i := range group.Instances {
		if i.State == "running" && i.Health == "healthy" {
			s.healthy = append(s.healthy, replica{id: i.ID, host: i.Node, isOutdated: i.Version != p.version})
		}
	}
	return s, err
}

func (p *pacelineOnHosts) leader(ctx context.Context, via *nshost.Host) (string, error) {
	var view clusterView
	var list struct{ Items []struct{ State string } }
	err := errors.Join(p.call(ctx, via, http.MethodGet, "/v1/cluster", nil, &view), p.call(ctx, via, http.MethodGet, "/v1/nodes", nil, &list))

	ready := 0
	for _, n := range list.Items {
		if n.State == "ready" {
			ready++
		}
	}
	isWhole := ready == nodes && view.Quorum.Healthy == nodes
	return view.Leader, errors.Join(err, unless(isWhole, "%d nodes are ready, and %d voters healthy", ready, view.Quorum.Healthy))
}

func (p *pacelineOnHosts) write(ctx context.Context, via *nshost.Host, name string) error {
	return p.call(ctx, via, http.MethodPut, "/v1/templates/"+name, map[string]string{"driver": "process", "command": "@sample"}, nil)
}
