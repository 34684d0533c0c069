package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// stack is the counter service with its proxy and its store, and the clients' side of it.
type stack struct {
	name   string
	fronts []*paceConn // one for each proxy
	ledger *ledger
	// procs are those that were started for it, and instances those that Paceline has started.
	procs     []*proc
	instances []int
	stop      func()
	// isAtLeader reports whether the services still use the leader of etcd; nil for other stores.
	isAtLeader func() bool
	// isCart is true of a starter, whose count is the number of items in a cart.
	isCart bool
}

func (s *stack) connect(addresses ...string) {
	s.ledger = newLedger()
	for _, address := range addresses {
		s.fronts = append(s.fronts, newPaceConn(address, manyClients))
	}
}

// useTLS makes the clients speak TLS to the proxies, unless certs is nil.
func (s *stack) useTLS(certs *certificates) {
	if certs == nil {
		return
	}
	for _, c := range s.fronts {
		c.base = "https://" + c.http.Addr
		c.http.IsTLS, c.http.TLSConfig = true, certs.clientConfig(certs.hosts[0])
	}
}

func (s *stack) close() {
	for _, c := range s.fronts {
		c.close()
	}
	s.stop()
}

// add counts a key through a client's proxy, and notes the outcome.
func (s *stack) add(client int, key string, headers ...headerField) error {
	count, err := s.count(http.MethodPost, client, key, headers...)
	s.ledger.note(key, count, err)
	return err
}

func (s *stack) count(method string, client int, key string, headers ...headerField) (int64, error) {
	front := s.fronts[client%len(s.fronts)]
	if s.isCart {
		return countItems(front, method, key, headers...)
	}

	text, err := front.send(method, "/counters/"+key, "", writeDeadline, headers...)
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(string(text), 10, 64)
}

func (s *stack) verify() error {
	return s.ledger.verify(func(client int, key string) (int64, error) { return s.count(http.MethodGet, client, key) })
}

// checkSetup fails if the stack has lost its best setup during the run.
func (s *stack) checkSetup() error {
	if s.isAtLeader != nil && !s.isAtLeader() {
		return errors.New("another node has become the leader, so writes were forwarded")
	}
	return nil
}

// checkRepeat fails unless a request that is repeated with its Idempotency-Key, after another request, counts once.
func (s *stack) checkRepeat() error {
	for client, step := range []struct {
		id   string
		want int64
	}{{"a", 1}, {"b", 2}, {"a", 1}, {"c", 3}} {
		count, err := s.count(http.MethodPost, client, "repeated", headerField{"Idempotency-Key", step.id})
		if err != nil {
			return err
		}
		if count != step.want {
			return fmt.Errorf("a repeat does not count once: request %d returned %d, not %d", client+1, count, step.want)
		}
	}
	return nil
}

// awaitWrites waits until each proxy has a write acknowledged.
func (s *stack) awaitWrites(ctx context.Context) error {
	for client := range s.fronts {
		if err := await(ctx, "the first write", func() error { return s.add(client, "first") }); err != nil {
			return err
		}
	}
	return nil
}

// cpu is the CPU time of all its processes.
func (s *stack) cpu() (time.Duration, error) {
	started, startedErr := cpuOf(s.procs)
	instances, instancesErr := cpuWithEndedThreads(s.instances)
	return started + instances, errors.Join(startedErr, instancesErr)
}

// await repeats a check until it passes.
func await(ctx context.Context, what string, check func() error) error {
	return awaitWithin(ctx, churnDeadline, quickPoll, what, check)
}

func awaitWithin(ctx context.Context, deadline, every time.Duration, what string, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, deadline)
	defer cancel()

	var last error
	err := poll(ctx, every, func() bool {
		last = check()
		return last == nil
	})
	if err != nil {
		return fmt.Errorf("wait for %s: %w", what, errors.Join(err, last))
	}
	return nil
}

// peerStack is a stack of three services behind one HAProxy, which hashes by the key.
type peerStack struct {
	stack
	dir string
}

// newPeerStack returns a stack that has no process yet.
func newPeerStack(o *durableOptions, name string) (*peerStack, error) {
	dir, err := os.MkdirTemp(o.dir, name+"-")
	if err != nil {
		return nil, err
	}
	s := &peerStack{stack: stack{name: name}, dir: dir}
	s.stop = func() {
		for _, p := range s.procs {
			_ = p.Kill()
		}
		_ = os.RemoveAll(dir)
	}
	return s, nil
}

// startPeerStack starts the stack with etcd or with Redis.
func startPeerStack(ctx context.Context, o *durableOptions, name string) (*stack, error) {
	s, err := newPeerStack(o, name)
	if err != nil {
		return nil, err
	}

	startStore := s.startRedis
	if name == peer {
		startStore = s.startEtcd
	}
	store, err := startStore(ctx, o)
	if err == nil {
		err = s.startServices(ctx, o, store)
	}
	if err != nil {
		s.close()
		return nil, fmt.Errorf("start the stack with %s: %w", name, err)
	}
	return &s.stack, nil
}

func (s *peerStack) start(binary string, env []string, args ...string) error {
	p := &proc{binary: binary, args: args, env: env, log: filepath.Join(s.dir, fmt.Sprintf("%d.log", len(s.procs)))}
	s.procs = append(s.procs, p)
	return p.start()
}

// startEtcd returns the services' arguments: the address of the leader, so that no write is forwarded.
func (s *peerStack) startEtcd(ctx context.Context, o *durableOptions) ([]string, error) {
	c, err := launch(ctx, &etcd{path: o.etcd}, s.dir)
	if c != nil {
		s.procs = append(s.procs, c.nodes...)
	}
	if err != nil {
		return nil, err
	}

	leader, err := c.leader(ctx, c.endpoints)
	s.isAtLeader = func() bool {
		now, err := c.leader(ctx, c.endpoints)
		return err == nil && now == leader
	}
	return []string{c.endpoints[leader]}, err
}

// startRedis returns the services' arguments, which begin with the address of the primary, once both replicas follow it.
func (s *peerStack) startRedis(ctx context.Context, o *durableOptions) ([]string, error) {
	ports, err := freePorts(nodes)
	if err != nil {
		return nil, err
	}

	options := &redis.Options{Addr: local(ports[0])}
	store, script := []string{options.Addr}, redisSwap
	listen := []string{"--port"} // the number follows
	if s.name == peerStrictRedis {
		certs, err := newCertificates(s.dir, 1)
		if err != nil {
			return nil, err
		}
		options.TLSConfig = &tls.Config{RootCAs: certs.roots, ServerName: certs.hosts[0]}
		store, script = append(store, certs.caFile, certs.hosts[0]), redisSwapOnce
		listen = []string{
			"--tls-cert-file", certs.file, "--tls-key-file", certs.file, "--tls-ca-cert-file", certs.caFile, "--tls-auth-clients", "no",
			"--tls-ciphersuites", "TLS_AES_128_GCM_SHA256", "--tls-replication", "yes", "--port", "0", "--tls-port",
		}
	}

	for n, port := range ports {
		name := strconv.Itoa(port)
		args := slices.Concat(listen, []string{
			name, "--bind", "127.0.0.1", "--dir", s.dir, "--dbfilename", name + ".rdb", "--save", "",
			"--appendonly", "yes", "--appendfsync", "always", "--appendfilename", name + ".aof", "--repl-diskless-sync-delay", "0",
		})
		if n > 0 {
			args = append(args, "--replicaof", "127.0.0.1", strconv.Itoa(ports[0]))
		}
		if err := s.start(o.redis, nil, args...); err != nil {
			return nil, err
		}
	}

	primary := redis.NewClient(options)
	defer func() { _ = primary.Close() }()
	return store, await(ctx, "the replicas", func() error {
		info, err := primary.Info(ctx, "replication").Result()
		if err != nil {
			return err
		}
		if online := strings.Count(info, "state=online"); online < nodes-1 {
			return fmt.Errorf("%d are online", online)
		}
		return primary.ScriptLoad(ctx, script).Err()
	})
}

const counterHAProxy = `global
  nbthread 1
  maxconn 1000
defaults
  mode http
  timeout connect 2s
  timeout client 120s
  timeout server 30s
  timeout http-keep-alive 120s
  http-reuse always
listen counters
  bind %s
  balance uri
  hash-type consistent
  option forwardfor
`

// repeatingHAProxy repeats a request whose service was lost, as the proxy does with a turn. Each request needs an ID for that.
const repeatingHAProxy = `  http-request set-header Idempotency-Key %[uuid] unless { req.hdr(Idempotency-Key) -m found }
  retry-on conn-failure empty-response
  option redispatch 1
`

func (s *peerStack) startServices(ctx context.Context, o *durableOptions, store []string) error {
	front, err := loopback()
	if err != nil {
		return err
	}

	config := fmt.Sprintf(counterHAProxy, front)
	if s.name == peerStrictRedis {
		config += repeatingHAProxy
	}

	args := append([]string{"counter", s.name}, store...)
	if err := s.startBehindHAProxy(ctx, o, config, args...); err != nil {
		return err
	}
	s.connect(front)
	return s.awaitWrites(ctx)
}

// startBehindHAProxy starts three services with some arguments, and HAProxy with a configuration that lacks only their addresses.
func (s *peerStack) startBehindHAProxy(ctx context.Context, o *durableOptions, config string, args ...string) error {
	ports, err := freePorts(nodes)
	if err != nil {
		return err
	}

	for _, port := range ports {
		config += fmt.Sprintf("  server s%d %s check inter 1s fall 10\n", port, local(port))
		if err := s.start(o.self, []string{"PACELINE_ADDRESS=127.0.0.1", fmt.Sprint("PORT=", port)}, args...); err != nil {
			return err
		}
		if err := await(ctx, "a service", func() error { return checkHealth(local(port)) }); err != nil {
			return err
		}
	}

	file := filepath.Join(s.dir, "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return err
	}
	return s.start(o.haproxy, nil, "-db", "-f", file)
}

func checkHealth(address string) error {
	if !answersOK("http://" + address + "/healthz") {
		return fmt.Errorf("%s does not respond", address)
	}
	return nil
}
