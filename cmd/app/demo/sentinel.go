package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// sentinels is Redis with a replica, and Sentinel, which lets the replica take over when the master dies.
type sentinels struct {
	*story
	master, replica, sentinel server
}

// server is one of their processes.
type server struct {
	process
	redisClient
}

// playRedis tells the same story with Redis, if it is installed.
func (s *story) playRedis(ctx context.Context) error {
	s.chapter("Repeat with Redis: a master, a replica and Sentinel")
	for _, binary := range []string{"redis-server", "redis-sentinel"} {
		if _, err := exec.LookPath(binary); err != nil {
			s.say("skipped: %s is not on the PATH. On Debian: apt-get install redis-server redis-sentinel", binary)
			return nil
		}
	}
	r := &sentinels{story: s}
	defer r.stop()
	if err := r.start(ctx); err != nil {
		return fmt.Errorf("start Redis: %w", err)
	}
	return r.loseLock(ctx)
}

func (r *sentinels) start(ctx context.Context) error {
	for _, p := range []struct {
		*server
		name string
	}{{&r.master, "redis-master"}, {&r.replica, "redis-replica"}, {&r.sentinel, "redis-sentinel"}} {
		port, err := freePort()
		if err != nil {
			return err
		}
		p.process.name, p.addr = p.name, port
		p.log = filepath.Join(r.fleet.dir, p.name+".log")
	}
	ip, master, _ := strings.Cut(r.master.addr, ":")
	if err := r.master.serve(r.fleet.dir); err != nil {
		return err
	}
	if err := r.replica.serve(r.fleet.dir, "--replicaof", ip+" "+master); err != nil {
		return err
	}
	if err := r.has(ctx, &r.replica, "replication", "master_link_status:up"); err != nil {
		return err
	}
	// Sentinel writes to its configuration.
	conf := filepath.Join(r.fleet.dir, "sentinel.conf")
	_, port, _ := strings.Cut(r.sentinel.addr, ":")
	text := fmt.Sprintf("port %s\nbind %s\ndir %s\nsentinel monitor locks %s %s 1\nsentinel down-after-milliseconds locks 1000\n", port, ip, r.fleet.dir, ip, master)
	if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
		return err
	}
	if err := r.sentinel.run("redis-sentinel", conf); err != nil {
		return err
	}
	return r.has(ctx, &r.sentinel, "sentinel", "slaves=1")
}

// serve runs a redis-server that keeps its data in memory only.
func (p *server) serve(dir string, args ...string) error {
	ip, port, _ := strings.Cut(p.addr, ":")
	return p.run("redis-server", append([]string{"--port", port, "--bind", ip, "--dir", dir, "--save", ""}, args...)...)
}

// has waits until a server says something of itself.
func (r *sentinels) has(ctx context.Context, p *server, section, text string) error {
	return r.until(ctx, p.process.name+" to log "+text, func() (bool, error) {
		info, err := p.do(ctx, "INFO", section)
		return strings.Contains(info, text), err
	})
}

// loseLock kills the master before the lock has reached the replica.
func (r *sentinels) loseLock(ctx context.Context) error {
	a, b := locker{&r.master.redisClient, "token-a"}, locker{&r.replica.redisClient, "token-b"}
	if err := r.replica.freeze(); err != nil {
		return err
	}
	if _, err := r.master.do(ctx, "CLIENT", "KILL", "TYPE", "replica"); err != nil {
		return err
	}
	r.say("the replica is frozen and its connection cut, so that the next write does not reach it")
	got, err := a.lock(ctx)
	if err != nil || !got {
		return errors.Join(errors.New("client A could not acquire the lock in Redis"), err)
	}
	taken := time.Now()
	r.say("A: SET %s %s NX PX %d  → OK", lockName, a.token, lockTTL.Milliseconds())
	if err := errors.Join(r.master.kill(), r.replica.resume()); err != nil {
		return err
	}
	r.say("the master is killed with SIGKILL and the replica resumes. This mimics a machine that dies before sending its last writes:")
	r.say("Redis acknowledges a write first and replicates it afterwards")
	if err := r.has(ctx, &r.replica, "replication", "role:master"); err != nil {
		return err
	}
	r.say("Sentinel promoted the replica to master %s after the kill", round(time.Since(taken)))
	if got, err = b.lock(ctx); err != nil || !got {
		return errors.Join(errors.New("client B could not acquire the lock, although Redis should have lost it"), err)
	}
	left := lockTTL - time.Since(taken)
	r.say("B: SET %s %s NX PX %d  → OK, and A's lock has %s left: two owners", lockName, b.token, lockTTL.Milliseconds(), round(left))
	r.fact("Redis with Sentinel        two owners of one lock, for up to %s", round(left))
	return nil
}

func (r *sentinels) stop() {
	for _, p := range []*server{&r.sentinel, &r.replica, &r.master} {
		p.close()
		if p.running() {
			_ = p.resume()
			_ = p.end(syscall.SIGTERM, 5*time.Second)
		}
	}
}

func freePort() (string, error) {
	l, err := net.Listen("tcp", loopback(0))
	if err != nil {
		return "", err
	}
	return l.Addr().String(), l.Close()
}
