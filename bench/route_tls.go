package main

import (
	"context"
	"fmt"
	"time"
)

func measureTLS(ctx context.Context, o *routeOptions, st *stage, r *report) error {
	return measureH2load(ctx, o, st, r, "tls", h2loadShape{"http/1.1", saturationConns, 1})
}

func measureHTTP2(ctx context.Context, o *routeOptions, st *stage, r *report) error {
	return measureH2load(ctx, o, st, r, "http2", h2loadShape{"h2", http2Conns, saturationConns / http2Conns})
}

func measureHTTP2Rate(ctx context.Context, o *routeOptions, st *stage, r *report) error {
	w, err := newHTTP2Wire(st.addr, st.certs, saturationConns)
	if err != nil {
		return err
	}
	defer w.close()
	return measureOpenLoop(ctx, o, st, r, "http2-rate", w)
}

func measureH2load(ctx context.Context, o *routeOptions, st *stage, r *report, section string, shape h2loadShape) error {
	var succeeded, failed int
	var perSecond float64
	load := func(window time.Duration) (err error) {
		requests := max(int(perSecond*window.Seconds()), minH2loadRequests) // at the rate of the run before

		began := time.Now()
		succeeded, failed, err = runH2load(ctx, st.addr, st.certs.hosts[0], shape, requests)
		perSecond = float64(succeeded) / time.Since(began).Seconds()
		return err
	}

	if err := load(0); err != nil {
		return err
	}
	cpu, err := st.cpuOf(o, load)
	if err != nil {
		return err
	}
	if succeeded == 0 {
		return fmt.Errorf("h2load got no response from %s", st.addr)
	}

	r.add(st.name, key{section, "requests", "1/s", median}, perSecond)
	r.add(st.name, key{section, "CPU a request", "µs", median}, perRequest(cpu, succeeded))
	r.add(st.name, key{section, "failed", "", sum}, float64(failed))
	o.log("  %s: %.0f/s, CPU %.1f µs a request, %d failed", st.name, perSecond, perRequest(cpu, succeeded), failed)
	return nil
}

func measureHandshake(ctx context.Context, o *routeOptions, st *stage, r *report) error {
	count, cpu, err := loadHandshakes(ctx, o, st)
	if err != nil {
		return err
	}

	perSecond := float64(count) / o.window.Seconds()
	r.add(st.name, key{"handshake", "handshakes", "1/s", median}, perSecond)
	r.add(st.name, key{"handshake", "CPU a handshake", "µs", median}, perRequest(cpu, count))
	o.log("  %s: %.0f/s, CPU %.1f µs a handshake", st.name, perSecond, perRequest(cpu, count))
	return nil
}

func loadHandshakes(ctx context.Context, o *routeOptions, st *stage) (count int, cpu time.Duration, err error) {
	cpu, err = st.cpuOf(o, func(window time.Duration) (err error) {
		count, err = st.certs.handshakes(ctx, st.addr, window)
		return err
	})
	return count, cpu, err
}

// measureCertificates compares a node that has many certificates with a second one that has one.
// They take turns as ABBA, which cancels a steady drift of the machine's speed.
func measureCertificates(ctx context.Context, o *routeOptions, many *stage, r *report) error {
	one, err := openStage(ctx, o, &paceProxy{ours, o.paceline}, setup{certificates: 1})
	if err != nil {
		return err
	}
	defer one.close()

	// Each certificate has a group, and groups cost CPU time without traffic. So the other node gets as many.
	for _, host := range many.certs.hosts[1:] {
		if err := putEmptyGroup(ctx, one.fleet, host, map[string]any{"hosts": []string{host}}); err != nil {
			return err
		}
	}

	idle, err := many.cpuOf(o, func(window time.Duration) error { return pause(ctx, window) })
	if err != nil {
		return err
	}
	r.add(ours, key{"certificates", "idle CPU, 1,000 groups", "ms/s", median}, ms(idle)/o.window.Seconds())

	counts, cpus := map[*stage]int{}, map[*stage]time.Duration{}
	for _, st := range []*stage{one, many, many, one} {
		count, cpu, err := loadHandshakes(ctx, o, st)
		if err != nil {
			return err
		}
		counts[st] += count
		cpus[st] += cpu
	}

	withOne, withMany := perRequest(cpus[one], counts[one]), perRequest(cpus[many], counts[many])
	r.add(ours, key{"certificates", "CPU a handshake, 1 certificate", "µs", median}, withOne)
	r.add(ours, key{"certificates", "CPU a handshake, 1,000 certificates", "µs", median}, withMany)
	r.add(ours, key{"certificates", "1,000 over 1", "×", median}, withMany/withOne)
	o.log("  %s: CPU %.1f µs a handshake with 1 certificate, %.1f µs with 1,000", ours, withOne, withMany)
	return nil
}
